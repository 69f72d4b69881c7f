package registries

import (
	"maps"
	"slices"
)

// SameHost reports whether two names stand for one registry, such as docker.io and index.docker.io.
func SameHost(a, b string) bool { return slices.Contains(aliases(a), b) }

// Over returns c with the entries of base that c does not replace. Mirrors, credentials and TLS settings are replaced
// separately, each per registry. A directory that someone else made in containerd's config_path also wins over base.
func (c Config) Over(base Config) Config {
	merged := Config{Mirrors: map[string]Mirror{}, Configs: map[string]Registry{}, yields: map[string]bool{}}
	maps.Copy(merged.Mirrors, c.Mirrors)
	maps.Copy(merged.Configs, c.Configs)
	for host, m := range base.Mirrors {
		if _, replaced := c.mirrorOf(host); !replaced {
			merged.Mirrors[host] = m
		}
	}
	for _, host := range sorted(base.Configs) {
		r := base.Configs[host]
		if i := slices.IndexFunc(aliases(host), func(name string) bool { _, ok := c.Configs[name]; return ok }); i >= 0 {
			host = aliases(host)[i]
		}
		own := merged.Configs[host]
		if own.Auth == nil {
			own.Auth = r.Auth
		}
		if own.TLS == nil {
			own.TLS = r.TLS
		}
		merged.Configs[host] = own
	}
	own, _ := c.files() // Write reports the same errors
	all, _ := merged.files()
	for directory := range all {
		merged.yields[directory] = own[directory] == nil
	}
	return merged
}
