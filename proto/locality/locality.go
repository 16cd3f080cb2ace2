// Package locality defines the labels that name failure domains. It compares places by them, and puts into words which
// failures a cluster survives.
package locality

// Levels returns the keys of the labels that name failure domains, from the largest domain to the smallest.
func Levels() []string { return []string{"region", "zone", "rack", "host"} }

// Of returns those of a node's labels that name a failure domain.
func Of(labels map[string]string) map[string]string {
	place := map[string]string{}
	for _, level := range Levels() {
		if labels[level] != "" {
			place[level] = labels[level]
		}
	}
	return place
}

// Nearness is greater the smaller the failure domain is that two places share, and 0 if they share none. It skips the
// levels that one of them does not name. Places in different regions share no zone, even if the zones have one name.
func Nearness(a, b map[string]string) (n int) {
	for i, level := range Levels() {
		switch {
		case a[level] == "" || b[level] == "":
		case a[level] == b[level]:
			n = i + 1
		default:
			return n
		}
	}
	return n
}
