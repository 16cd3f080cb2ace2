# The policy for the token of VIPKV's nodes. The token also needs Vault's default policy, to renew itself.
# Do not add "create" to these two: Vault would then make a deleted key anew.
path "transit/encrypt/vipkv-*" { capabilities = ["update"] }
path "transit/decrypt/vipkv-*" { capabilities = ["update"] }

# The star also covers a key's config, rotate and trim. Only the two parameters are allowed, so the token can neither
# retire a key's versions nor make it exportable. It can add a version, which does no harm.
# Without "delete", only Vault's administrators can destroy a tenant's key.
path "transit/keys/vipkv-*" {
  capabilities = ["create", "read", "update", "delete"]
  allowed_parameters = {
    "type"             = ["aes256-gcm96"]
    "deletion_allowed" = [true]
  }
}
