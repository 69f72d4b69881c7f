package api

// SiteNodeSettings is how a site's servers are configured, as last reported. The hub prints these settings in install
// commands, and sets none of them on a node.
// +k8s:openapi-gen=true
type SiteNodeSettings struct {
	// VirtualIP is the address in force, whether vip names it, auto chose it or the SiteSettings set it.
	VirtualIP string `json:"virtualIP,omitempty"`
	// Flags are the cluster-wide settings and the limits for the hub, such as hub-allow, that are not at their default.
	Flags map[string]string `json:"flags,omitempty"`
	// Unclear names the settings in which the servers differ, or whose value cannot be passed on.
	Unclear []string `json:"unclear,omitempty"`
}

// OpenAPIModelName is the name under which the API's description lists the type.
func (SiteNodeSettings) OpenAPIModelName() string { return modelPrefix + "SiteNodeSettings" }
