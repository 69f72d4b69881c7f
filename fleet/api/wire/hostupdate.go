package wire

// HostUpdate lets a site update its hosts. It names no command: each node runs the one in its own configuration.
// A site begins no further step once a Welcome lacks the order.
type HostUpdate struct {
	ID            string `json:"id"`
	Name          string `json:"name"`
	AllowDowntime bool   `json:"allowDowntime,omitempty"`
}

// HostProgress is how far a site is with the HostUpdate of that ID.
type HostProgress struct {
	ID    string `json:"id"`
	State string `json:"state"` // see api.SiteHostUpdate
	Text  string `json:"text,omitempty"`
}

// trim cuts the texts to size. p may be nil.
func (p *HostProgress) trim() {
	if p != nil {
		p.State, p.Text = clip(OneLine(p.State)), OneLine(p.Text)
	}
}
