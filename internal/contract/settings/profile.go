package settings

import "fmt"

// Profile is a set of security settings for all nodes. Empty means ProfileDefault.
type Profile string

// The values of Spec.Profile.
const (
	ProfileDefault  Profile = "default"
	ProfileHardened Profile = "hardened"
)

func (p Profile) validate(ps *problems) {
	if p != "" && p != ProfileDefault && p != ProfileHardened {
		ps.add(fmt.Sprintf("%q is not a profile", p), "write hardened or default", "profile")
	}
}
