package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/netip"
	"regexp"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/contract/session"
	"github.com/atollhq/atoll/internal/remedy"
)

const autoVIP = "auto"

// installFlags are the node settings that a new shop needs from its first start. They only go into the printed command.
func installFlags(more ...cli.Flag) []cli.Flag {
	return append(more,
		&cli.StringFlag{Name: "vip", Usage: "put --vip into the install command: an unused address of the site's LAN, or auto"},
		&cli.StringSliceFlag{Name: "hub-allow", Usage: "put --hub-allow into the install command: shell, reboot or HOST:PORT; repeatable"},
	)
}

// givenSettings returns what installFlags were given, over the settings that a site had. old may be nil.
func givenSettings(c *cli.Context, old *api.SiteNodeSettings) (*api.SiteNodeSettings, error) {
	given := map[string]string{}
	if vip := c.String("vip"); vip != "" {
		if addr, err := netip.ParseAddr(vip); vip != autoVIP && (err != nil || !addr.Is4() || !addr.IsGlobalUnicast()) {
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("--vip %q is neither an IPv4 address nor auto", vip), "write it like 192.168.1.9"))
		}
		given["vip"] = vip
	}
	if allowed := strings.Join(c.StringSlice("hub-allow"), ","); allowed != "" {
		if _, err := session.ParseAllowList(strings.Split(allowed, ",")); err != nil {
			return nil, argument.Wrong(remedy.Wrap(fmt.Errorf("--hub-allow has the entry %w", err), "write it like shell,reboot,192.168.1.50:80"))
		}
		given["hub-allow"] = allowed
	}
	if len(given) == 0 {
		return forBlankNodes(old), nil
	}
	if c.Int("servers") == 0 {
		return nil, argument.Wrong(remedy.Wrap(errors.New("--servers 0 is for nodes that have their settings"), "leave out --vip and --hub-allow"))
	}
	settings := cmp.Or(forBlankNodes(old), &api.SiteNodeSettings{Flags: map[string]string{}})
	maps.Copy(settings.Flags, given)
	return settings, nil
}

// forBlankNodes returns the settings with which a new cluster takes the place of a site's. There, auto would choose anew.
func forBlankNodes(old *api.SiteNodeSettings) *api.SiteNodeSettings {
	if old == nil {
		return nil
	}
	settings := &api.SiteNodeSettings{VirtualIP: old.VirtualIP, Flags: map[string]string{}, Unclear: old.Unclear}
	maps.Copy(settings.Flags, old.Flags)
	if settings.Flags["vip"] == autoVIP && old.VirtualIP != "" {
		settings.Flags["vip"] = old.VirtualIP
	}
	return settings
}

var plainWord = regexp.MustCompile(`\A[-A-Za-z0-9.,:/_=]+\z`)

// serverFlags returns the settings as words for a shell, each after a space. s may be nil.
func serverFlags(s *api.SiteNodeSettings) string {
	if s == nil {
		return ""
	}
	var line strings.Builder
	for _, name := range wire.ReportedFlags() {
		if s.Flags[name] == "" {
			continue
		}
		word := "--" + name + "=" + strings.Map(printableOrNothing, s.Flags[name])
		if !plainWord.MatchString(word) {
			word = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
		}
		line.WriteString(" " + word)
	}
	return line.String()
}

func printableOrNothing(r rune) rune {
	if r < ' ' || r > '~' {
		return -1
	}
	return r
}

// installerCall is the end of an install command.
func installerCall(s *api.SiteNodeSettings) string {
	if flags := serverFlags(s); flags != "" {
		return "sh -s - server" + flags
	}
	return "sh -"
}

func printUnclear(w io.Writer, s *api.SiteNodeSettings) {
	if s == nil {
		return
	}
	var differing, missing []string
	for _, name := range s.Unclear {
		if s.Flags[name] == "" && wire.FlagCapability(name) == wire.CapabilityVerdict {
			missing = append(missing, wire.OneLine(name))
		} else {
			differing = append(differing, name)
		}
	}
	if len(missing) > 0 {
		fmt.Fprintf(w, "Add by hand on new nodes: %s. The site's servers had these settings, and the hub lacks their values.\n",
			strings.Join(missing, ", "))
	}
	if len(differing) > 0 {
		fmt.Fprintf(w, "Check %s: the site's servers differ, or the value is too long. A list has only what all servers have.\n",
			wire.OneLine(strings.Join(differing, ", ")))
	}
}

// printNodeSettings shows the flags as they are configured, which is what a server needs to join the others.
func printNodeSettings(w io.Writer, s *api.SiteNodeSettings) {
	if s == nil {
		return
	}
	fmt.Fprintf(w, "\nVirtual IP: %s\n", cmp.Or(wire.OneLine(s.VirtualIP), "none"))
	fmt.Fprintf(w, "Server settings:%s\n", cmp.Or(serverFlags(s), " the defaults"))
	printUnclear(w, s)
}
