package doctor

import (
	"context"

	"github.com/vipkv/vipkv/encryption/vault"
)

const keyServicesCheck = "key services"

// checkVaults checks that a node on this machine could use its Vaults.
func (r *Report) checkVaults(ctx context.Context, configs []vault.Config) {
	const remedy = "Start or unseal Vault, and check that the node's user can read the token-file and the ca-file. " +
		"The node starts without Vault, but refuses the tenants whose keys it holds."
	for i, err := range each(configs, func(cfg vault.Config) error {
		service, err := vault.Open(cfg)
		if err != nil {
			return err
		}
		return service.Check(ctx)
	}) {
		if found := r.check(keyServicesCheck); err != nil {
			found(remedy, "this machine cannot use the Vault %q: %v", configs[i].Name, err)
		}
	}
}
