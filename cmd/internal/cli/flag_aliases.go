package cli

import "github.com/spf13/pflag"

// CurrentFlagName maps the name that a flag had in an earlier version to its name today. The help does not show the
// earlier names.
func CurrentFlagName(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if name == "insecure-plaintext" {
		return "plaintext"
	}
	return pflag.NormalizedName(name)
}
