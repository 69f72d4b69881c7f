package compose

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/plaintext"
)

var (
	// address matches [SCHEME://[LOGIN@]]HOST[:PORT], and so also every plain word.
	address = regexp.MustCompile(`(?:([a-z][a-z0-9+]*)://(?:[^\s/@]*@)?)?(\w[\w.-]*)(?::([\w$@{]+))?`)
	// proxyDirective matches what precedes an upstream's address in the configuration of nginx or HAProxy.
	proxyDirective = regexp.MustCompile(`(?:\b(?:proxy|fastcgi|uwsgi|scgi|grpc|memcached)_pass|(?:^|[\s{;])server(?:\s+[\w.-]+)?)\s+["']?$`)
	proxyProgram   = regexp.MustCompile(`nginx|openresty|haproxy`)
	passByVariable = regexp.MustCompile(`(?m)^[^#\n]*_pass\s+"?(\w+://)?\$[a-z]`)
	listensOnUDP   = regexp.MustCompile(`\blisten\s[^;]*\budp\b`)
	comment        = regexp.MustCompile(`(^|\s)#.*`)
	variable       = regexp.MustCompile(`\$\{\w+\}|\$\w+`)
)

// dockerResolver is the address of Docker's DNS server in every container.
const dockerResolver = "127.0.0.11"

func defaultPort(scheme string) string {
	return map[string]string{
		"http": "80", "ws": "80", "https": "443", "wss": "443", "mqtt": "1883", "amqp": "5672", "redis": "6379",
		"postgres": "5432", "postgresql": "5432", "mysql": "3306", "mongodb": "27017",
	}[scheme]
}

// setting is a variable, a command or a line of a mounted file.
type setting struct {
	place
	text    string
	content string // of the whole mounted file
	ofProxy bool   // a variable or the command of a proxy, whose image has the configuration
}

func (s *service) commandLine() string {
	return strings.Join(slices.Concat(s.Entrypoint, s.Command), " ")
}

func (s *service) isProxy() bool {
	return proxyProgram.MatchString(s.main.Image + " " + s.commandLine())
}

func (t *translator) settings(s *service) (all []setting) {
	command, isProxy := s.commandLine(), s.isProxy()
	env := s.Environment.ToMapping()
	for _, name := range sortedKeys(env) {
		text := env[name]
		if prefix, ok := strings.CutSuffix(name, "HOST"); ok && env[prefix+"PORT"] != "" {
			text += ":" + env[prefix+"PORT"]
		}
		all = append(all, setting{place: t.locate(s.item("environment", name)), text: text, ofProxy: isProxy})
	}
	all = append(all, setting{place: t.locate(s.key("command")), text: command, ofProxy: isProxy})
	for _, f := range s.files {
		if !plaintext.Valid(f.data) {
			continue
		}
		content, lookup := string(f.data), new(expansion).bound(env.Resolve)
		at := place{file: t.shown(f.source)}
		for line := range strings.Lines(content) {
			if at.line++; f.source == "" {
				at = t.locate(s.key("configs"))
			}
			// nginx's image fills the container's variables into its templates.
			line = variable.ReplaceAllStringFunc(comment.ReplaceAllString(line, ""), func(written string) string {
				value, _ := lookup(strings.Trim(written, "${}"))
				return cmp.Or(value, written)
			})
			all = append(all, setting{place: at, text: line, content: content})
		}
	}
	return all
}

// findReferences searches the services' settings for names and addresses that Docker provides.
func (t *translator) findReferences(all []*service) {
	byHost := map[string]*service{}
	for _, s := range all {
		for _, separator := range []string{"-", "_"} { // the container's name under Compose 2 and 1
			byHost[strings.ToLower(t.project.Name+separator+s.Name+separator+"1")] = s
		}
		for network := range s.Networks {
			byHost[strings.ToLower(s.Name+"."+t.project.Networks[network].Name)] = s
		}
	}
	maps.DeleteFunc(byHost, func(host string, _ *service) bool {
		return !hostName.MatchString(host) || t.owners[objectID{"service", host}] != ""
	})
	for _, s := range all {
		for _, host := range s.hosts {
			byHost[host] = s
		}
	}
	for _, s := range all {
		for _, in := range t.settings(s) {
			for _, at := range address.FindAllStringIndex(in.text, -1) {
				m := address.FindStringSubmatch(in.text[at[0]:at[1]])
				switch host := strings.ToLower(m[2]); {
				case len(s.ExtraHosts[host]) > 0:
				case host == dockerResolver:
					t.reportResolver(in)
				case strings.HasSuffix(host, ".docker.internal"):
					t.noteAt(in.place, host, "only Docker has this name; write the machine's address on the LAN")
				case byHost[host] != nil && byHost[host] != s:
					t.addHost(byHost[host], host, s.key())
					t.recordCall(byHost[host], in, call{m[1], m[2], m[3], in.text[max(0, at[0]-100):at[0]], in.text[at[1]:]})
				}
			}
		}
	}
}

// noteHiddenUpstreams covers a proxy whose configuration is in its image, where the import cannot find the ports.
func (t *translator) noteHiddenUpstreams(s *service, all []*service) {
	for _, to := range all {
		if _, used := s.DependsOn[to.Name]; used && s.isProxy() && !to.job && to.proxiedAt == nil && len(to.Expose) == 0 {
			t.note(s.key("depends_on"), to.Name, s.Name+" seems to be a proxy, and would lose an upstream whose pod is replaced; list each upstream's ports under its expose")
		}
	}
}

// call is a service's name in a setting, with the text around the address.
type call struct{ scheme, host, port, before, after string }

func (t *translator) recordCall(to *service, in setting, c call) {
	upstream := in.content != "" && proxyDirective.MatchString(c.before)
	port := cmp.Or(c.port, defaultPort(c.scheme))
	if upstream && c.port == "" {
		if c.scheme == "" && strings.HasSuffix(strings.TrimSpace(c.before), "server") && strings.Contains(c.after, ";") {
			port = "80"
		} else if regexp.MustCompile(`\bupstream\s+` + regexp.QuoteMeta(c.host) + `\s*\{`).MatchString(in.content) {
			return // the name of an upstream block, and not of the service
		}
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 || t.secretValues[port] != "" {
		if upstream && port != "" && len(to.Expose) == 0 {
			t.noteAt(in.place, c.host, "the proxy would keep the address of a pod that is gone; list this port under the expose of "+to.Name)
		}
		return
	}
	to.calledPorts = append(to.calledPorts, types.ServicePortConfig{Target: uint32(number)})
	if c.scheme == "udp" || strings.HasSuffix(c.before, "syslog:server=") || (upstream && listensOnUDP.MatchString(in.content)) {
		to.calledPorts = append(to.calledPorts, types.ServicePortConfig{Target: uint32(number), Protocol: "udp"})
	}
	if (upstream || in.ofProxy) && to.proxiedAt == nil {
		to.proxiedAt = &in.place
	}
}

// reportResolver refuses only what cannot work: nginx asks its resolver for each upstream that a variable names.
func (t *translator) reportResolver(in setting) {
	const text, try = "a site does not have Docker's DNS server", "remove the resolver, and write each upstream as SERVICE:PORT without a variable"
	if passByVariable.MatchString(in.content) {
		t.refusals = append(t.refusals, repo.Finding{File: in.file, Line: in.line, Key: dockerResolver, Text: text, Try: try})
	} else {
		t.noteAt(in.place, dockerResolver, text+"; "+try)
	}
}
