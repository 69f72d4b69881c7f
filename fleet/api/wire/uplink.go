package wire

const (
	// PathAddress answers a GET with HeaderAddress. It needs no credentials and no channel.
	PathAddress = "/v1/address"
	// HeaderAddress is the IP address that a request came from. The answer to the upgrade of a channel has it too.
	HeaderAddress = "Atoll-Address"
)

// Uplink is the link that a site uses to reach the hub. The fields are described at api.SiteLink.
type Uplink struct {
	Address   string `json:"address,omitempty"`
	Interface string `json:"interface,omitempty"`
	Metered   bool   `json:"metered,omitempty"`
	Message   string `json:"message,omitempty"`
}

// trim cuts the texts to size. u may be nil.
func (u *Uplink) trim() {
	if u != nil {
		u.Address, u.Interface, u.Message = clip(OneLine(u.Address)), clip(OneLine(u.Interface)), OneLine(u.Message)
	}
}
