package config

import (
	"net/url"
	"strings"

	"github.com/atollhq/atoll/internal/contract/session"
)

func (v *validator) hub() {
	if _, err := session.ParseAllowList(v.HubAllow); err != nil {
		v.fail("hub-allow", "list shell, reboot, recover, and targets such as 192.168.1.50:80, 192.168.1.0/24:22, db.shop.svc:5432 or localhost:*", "hub-allow has the entry %v", err)
	}
	if c := v.HostUpdateCommand; c != "" && c != "apt" && (c[0] != '/' || strings.ContainsAny(c, "\"'`$&|;<>\n")) {
		v.fail("host-update-command", "write apt, or put the commands into a script and give its absolute path",
			"host-update-command must be an absolute path with plain arguments, because no shell reads it")
	}
	if v.Hub == "" {
		for _, f := range []struct{ setting, value string }{
			{"hub-token", v.HubToken.Reveal()}, {"hub-token-file", v.HubTokenFile}, {"hub-ca-file", v.HubCAFile}, {"hub-site", v.HubSite}, {"hub-proxy", v.HubProxy.Reveal()},
		} {
			if f.value != "" {
				v.fail(f.setting, "set hub to its address, or remove "+f.setting, "%s is set without hub", f.setting)
			}
		}
		return
	}
	if u, err := url.Parse(v.Hub); err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil || (u.Path != "" && u.Path != "/") || u.RawQuery != "" {
		v.fail("hub", "write hub as https://hub.example, with :PORT where it is not 443", "%q is not the address of a hub", v.Hub)
	}
	if !v.HubToken.IsEmpty() && v.HubTokenFile != "" {
		v.fail("hub-token-file", "remove one of hub-token and hub-token-file", "both hub-token and hub-token-file are set")
	}
	if u, err := url.Parse(v.HubProxy.Reveal()); err != nil || !v.HubProxy.IsEmpty() && (u.Host == "" || u.Scheme != "http" && u.Scheme != "https") {
		v.fail("hub-proxy", "write hub-proxy as http://USER:PASSWORD@ADDRESS:PORT", "hub-proxy is not the address of a proxy") // not quoted: it holds a password
	}
	if !v.DatastoreEndpoint.IsEmpty() {
		v.fail("hub", "remove hub, or remove datastore-endpoint to use the built-in datastore", "hub needs the built-in datastore: the datastore leader holds the connection to the hub")
	}
}
