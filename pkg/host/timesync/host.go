package timesync

import (
	"io/fs"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// maxHostServers is enough to outvote one wrong server.
const maxHostServers = 4

// HostServers returns the NTP servers that the host under root is configured with: those from DHCP first, because
// they are the most likely to be reachable, then those of chrony, systemd-timesyncd and ntpd. A distribution's vendor
// pool in these files counts, since it is the host's choice.
func HostServers(root fs.FS) []string {
	var servers []string
	for _, place := range []struct {
		parse    func(text string) []string
		patterns []string
	}{
		{assigned("NTP"), []string{"run/systemd/netif/leases/*"}},
		{assigned("dhcp4.ntp_servers"), []string{"run/NetworkManager/devices/*"}},
		{dhclientServers, []string{"var/lib/dhcp/dhclient*.leases", "var/lib/dhclient/*.lease*"}},
		{serverLines, []string{
			"run/chrony-dhcp/*.sources", "run/ntpsec/ntp.conf.dhcp",
			"etc/chrony/sources.d/*.sources", "etc/chrony/conf.d/*.conf", "etc/chrony.d/*.conf",
			"etc/chrony/chrony.conf", "etc/chrony.conf",
		}},
		{assigned("NTP"), timesyncdFiles()},
		{serverLines, []string{"etc/ntpsec/ntp.conf", "etc/ntp.conf", "etc/ntpd.conf", "etc/openntpd/ntpd.conf"}},
		{assigned("FallbackNTP"), timesyncdFiles()},
	} {
		var text strings.Builder
		for _, pattern := range place.patterns {
			names, _ := fs.Glob(root, pattern) // the patterns are well-formed
			for _, name := range names {
				data, _ := fs.ReadFile(root, name) // a file that cannot be read names no server
				text.Write(append(data, '\n'))
			}
		}
		for _, server := range place.parse(text.String()) {
			if usable(server) && !slices.Contains(servers, server) {
				servers = append(servers, server)
			}
		}
	}
	return servers[:min(len(servers), maxHostServers)]
}

func timesyncdFiles() []string {
	return []string{
		"etc/systemd/timesyncd.conf", "usr/lib/systemd/timesyncd.conf.d/*.conf",
		"run/systemd/timesyncd.conf.d/*.conf", "etc/systemd/timesyncd.conf.d/*.conf",
	}
}

var hostPattern = regexp.MustCompile(`^[\w\[:][-\w.:\]]{0,260}$`)

// usable leaves out this machine itself, and ntpd's reference clocks in 127.127.0.0/16.
func usable(server string) bool {
	host, _, err := net.SplitHostPort(server)
	if err != nil {
		host = server
	}
	addr, err := netip.ParseAddr(host)
	return hostPattern.MatchString(server) && host != "localhost" && (err != nil || (!addr.IsLoopback() && !addr.IsUnspecified()))
}

// assigned reads lines like KEY=a b. As in systemd, they add up, and an empty one clears the list.
func assigned(key string) func(string) []string {
	return func(text string) (servers []string) {
		for line := range strings.Lines(text) {
			if name, value, _ := strings.Cut(line, "="); strings.TrimSpace(name) == key {
				if strings.TrimSpace(value) == "" {
					servers = nil
				}
				servers = append(servers, strings.Fields(value)...)
			}
		}
		return servers
	}
}

// serverLines reads the syntax that chrony, ntpd and OpenNTPD share.
func serverLines(text string) (servers []string) {
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		fields := slices.DeleteFunc(strings.Fields(line), func(f string) bool { return f == "-4" || f == "-6" })
		if len(fields) < 2 || !slices.Contains([]string{"server", "servers", "pool"}, fields[0]) {
			continue
		}
		if i := slices.Index(fields, "port"); i > 1 && i+1 < len(fields) {
			fields[1] = net.JoinHostPort(fields[1], fields[i+1])
		}
		servers = append(servers, fields[1])
	}
	return servers
}

// dhclientServers reads the newest lease, which is the last.
func dhclientServers(text string) (servers []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line == "lease {" {
			servers = nil
		} else if list, ok := strings.CutPrefix(line, "option ntp-servers "); ok {
			servers = strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ';' || r == ' ' })
		}
	}
	return servers
}
