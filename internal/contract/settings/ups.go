package settings

import (
	"fmt"
	"net"
	"regexp"
	"strings"
)

// UPS names the site's UPS on a server of Network UPS Tools.
type UPS struct {
	Server string `json:"server"`
	Name   string `json:"name"`
}

// Address returns Server with a port.
func (u UPS) Address() string {
	if _, _, err := net.SplitHostPort(u.Server); err == nil {
		return u.Server
	}
	return net.JoinHostPort(strings.Trim(u.Server, "[]"), "3493")
}

var upsName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

func (u *UPS) validate(ps *problems) {
	if u == nil {
		return
	}
	if !validHostPort(u.Server) {
		ps.add(fmt.Sprintf("%q is not a host", u.Server), "write the LAN address of upsd, with an optional port", "ups", "server")
	}
	if !upsName.MatchString(u.Name) {
		ps.add(fmt.Sprintf("%q is not the name of a UPS", u.Name), "write a name that `upsc -l` lists, without @ and a host", "ups", "name")
	}
}
