package config

// The values of Config.Profile.
const (
	ProfileDefault  = "default"
	ProfileHardened = "hardened"
)

// Hardened reports whether the hardening profile is on.
func (c Config) Hardened() bool { return c.Profile == ProfileHardened }
