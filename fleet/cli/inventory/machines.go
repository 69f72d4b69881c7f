package inventory

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/pkg/config"
)

// The roles of a machine.
const (
	Server = "server"
	Agent  = "agent"
)

// Machine is a machine to install.
type Machine struct {
	Line     int
	Site     string
	Host     string
	Port     int
	User     string
	Password config.Secret // for SSH and for sudo
	Identity string        // path of a private key
	HostKey  string        // fingerprint, as SHA256:...
	Node     string        // empty: the host name
	Role     string
	Via      string   // SITE/NODE that dials the machine; empty: this computer does
	Args     []string // flags of the service
}

// Address returns HOST:PORT.
func (m Machine) Address() string { return net.JoinHostPort(m.Host, strconv.Itoa(m.Port)) }

// ViaSite returns the site on whose LAN the address is valid, or "" for this computer's network.
func (m Machine) ViaSite() string {
	site, _, _ := strings.Cut(m.Via, "/")
	return site
}

// Defaults stand in for empty cells.
type Defaults struct {
	User string
	Via  string
}

const maxUserName = 128

var (
	// A counted repeat would copy Unicode's tables for each position, and take 4 MiB in every process.
	userName    = regexp.MustCompile(`\A[\pL\pN_][\pL\pN_.@\\$-]*\z`)
	fingerprint = regexp.MustCompile(`\bSHA256:[A-Za-z0-9+/]{43}(?:$|[= ])`)
	numeric     = regexp.MustCompile(`\A[0-9.]+\z`)
	// reservedFlags would override what the installation sets.
	reservedFlags = []string{"t", "token", "token-file", "hub", "hub-site", "hub-token", "hub-token-file", "node-name"}
)

// ValidVia reports whether text has the form SITE/NODE.
func ValidVia(text string) bool {
	site, node, _ := strings.Cut(text, "/")
	return wire.ValidName(site) && validName(node)
}

func validName(name string) bool { return len(validation.IsDNS1123Subdomain(name)) == 0 }

// Machines returns one machine per row. The machines are complete only if there are no problems.
func (f *File) Machines(defaults Defaults) ([]Machine, []Problem) {
	problems := slices.Clone(f.problems)
	if f.column(colHost).index < 0 {
		return nil, byLine(append(problems, Problem{
			Line: f.table.HeaderLine, Text: `the header has no column "host"`, Try: "add one with each machine's IP address or DNS name",
		}))
	}
	var machines []Machine
	addresses, nodes := map[string]int{}, map[string]int{}
	for _, cells := range f.table.Rows {
		r := row{cells, f, &problems}
		m := r.machine(defaults)
		address, node := m.ViaSite()+"/"+m.Address(), m.Site+"/"+m.Node
		if line, twice := addresses[address]; twice && m.Host != "" {
			r.fail(colHost, fmt.Sprintf("line %d has the same address", line), "list each machine once; for the same address in several shops, fill in the column via")
		}
		if line, twice := nodes[node]; twice && m.Site != "" && m.Node != "" {
			r.fail(colNode, fmt.Sprintf("line %d has the same node name in the same site", line), "give each node of a site its own name")
		}
		addresses[address], nodes[node] = r.Line, r.Line
		machines = append(machines, m)
	}
	return machines, byLine(problems)
}

func (r row) machine(defaults Defaults) Machine {
	m := Machine{
		Line: r.Line, Identity: r.get(colIdentity), Password: config.NewSecret(r.get(colPassword)), Args: strings.Fields(r.get(colArgs)),
		User: cmp.Or(r.get(colUser), defaults.User), Via: cmp.Or(r.get(colVia), defaults.Via),
		Node: strings.ToLower(r.get(colNode)), Role: cmp.Or(strings.ToLower(r.get(colRole)), Server),
	}
	m.Site, _ = r.site()
	m.Host, m.Port = r.address()
	if strings.Contains(r.get(colPassword), "\n") {
		r.fail(colPassword, "contains a line break", "look for a quote that is not closed")
	}
	if !userName.MatchString(m.User) || utf8.RuneCountInString(m.User) > maxUserName {
		r.fail(colUser, "is not a user name", "name root, or a user who may run sudo")
	}
	if m.Node != "" && !validName(m.Node) {
		r.fail(colNode, "is not a valid node name", "use letters, digits and dashes, such as till-1")
	}
	if m.Role != Server && m.Role != Agent {
		r.fail(colRole, "is neither server nor agent", "leave it empty for a server")
	}
	if m.Via != "" && !ValidVia(m.Via) {
		r.fail(colVia, "is not SITE/NODE", "name an enrolled node on the machine's LAN, such as store-0421/n1")
	}
	if text := r.get(colHostKey); text != "" {
		if m.HostKey = strings.TrimRight(fingerprint.FindString(text), "= "); m.HostKey == "" {
			r.fail(colHostKey, "is not a SHA256 fingerprint", "paste what `ssh-keygen -lf /etc/ssh/ssh_host_ed25519_key.pub` prints on the machine")
		}
	}
	r.checkArgs(m.Args)
	return m
}

// address returns an empty host if the cell has a problem.
func (r row) address() (host string, port int) {
	host, portText := strings.ToLower(r.get(colHost)), r.get(colPort)
	if h, p, err := net.SplitHostPort(host); err == nil {
		if portText != "" && portText != p {
			r.fail(colPort, "differs from the port in the column host", "keep one of them")
		}
		host, portText = h, p
	}
	port, err := strconv.Atoi(strings.TrimSuffix(cmp.Or(portText, "22"), ".0")) // pandas writes 22.0 in a column with gaps
	if err != nil || port < 1 || port > 65535 {
		r.fail(colPort, "is not a port", "write a number from 1 to 65535, or nothing for 22")
	}
	ip, err := netip.ParseAddr(strings.Trim(host, "[]"))
	switch {
	case err == nil && ip.Zone() == "":
		return ip.String(), port
	case host == "":
		r.fail(colHost, "is empty", "write the machine's IP address or DNS name")
	case numeric.MatchString(host): // a spreadsheet can take 10.100.200.101 for a number
		r.fail(colHost, "is not an IP address", "write it like 10.0.7.2, without leading zeros, and format the column as text")
	case !validName(strings.TrimSuffix(host, ".")):
		r.fail(colHost, "is neither an IP address nor a DNS name", "write one address, without a user name or a prefix length")
	default:
		return host, port
	}
	return "", port
}

func (r row) checkArgs(args []string) {
	if (len(args) > 0 && !strings.HasPrefix(args[0], "-")) || strings.ContainsAny(r.get(colArgs), `"'`) {
		r.fail(colArgs, "is not a list of flags", "write flags separated by spaces, without quotes, such as --vip auto")
	}
	for _, arg := range args {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if strings.HasPrefix(arg, "-") && slices.Contains(reservedFlags, name) {
			r.fail(colArgs, "has --"+name+", which the installation sets", "remove the flag")
		}
	}
}
