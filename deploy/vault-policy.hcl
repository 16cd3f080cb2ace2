# The policy for the token of VIPKV's nodes. The token also needs Vault's default policy, to renew itself.
path "transit/encrypt/vipkv-*" { capabilities = ["update"] }
path "transit/decrypt/vipkv-*" { capabilities = ["update"] }

# Without "delete", only Vault's administrators can destroy a tenant's key.
path "transit/keys/vipkv-*" { capabilities = ["create", "read", "update", "delete"] }
