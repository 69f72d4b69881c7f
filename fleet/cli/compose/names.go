package compose

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/validation"
)

// service is a Compose service on its way to a pod.
type service struct {
	types.ServiceConfig
	object string   // the name of its workload, container and Service
	hosts  []string // the names by which other services reach it, in lower case
	main   corev1.Container
	pod    corev1.PodSpec // without main
	job    bool
	files  []file // that the service mounts

	// calledPorts are the ports at which the project's settings address the service.
	calledPorts []types.ServicePortConfig
	// proxiedAt is where a proxy that resolves names only once refers to the service.
	proxiedAt *place
}

// key returns the path of one of the service's keys.
func (s *service) key(names ...string) []string {
	return append([]string{"services", s.Name}, names...)
}

// objectID is a name within one kind of object.
type objectID struct{ kind, name string }

// maxLabel leaves room within a DNS label for the suffix that makes a name unique.
const maxLabel = 52

var (
	notInLabel = regexp.MustCompile(`[^a-z0-9]+`)
	hostName   = regexp.MustCompile(`^[a-z0-9_-]{1,63}(\.[a-z0-9_-]{1,63}){0,4}$`)
)

func isLabel(name string) bool { return len(validation.IsDNS1035Label(name)) == 0 }

// label turns any text into a name that every kind of object may have.
func label(text string) string {
	if text = strings.ToLower(text); isLabel(text) && len(text) <= maxLabel {
		return text
	}
	text = strings.Trim(notInLabel.ReplaceAllString(text, "-"), "-")
	if text == "" || text[0] <= '9' {
		text = "x-" + text
	}
	return strings.TrimRight(text[:min(len(text), maxLabel)], "-")
}

// reserve returns a name near the wanted one that belongs to owner alone, and whether this call has taken the name.
func (t *translator) reserve(kind, wanted, owner string) (name string, isNew bool) {
	name = label(wanted)
	for n := 2; ; n++ {
		holder, taken := t.owners[objectID{kind, name}]
		if !taken || holder == owner {
			t.owners[objectID{kind, name}] = owner
			return name, !taken
		}
		name = fmt.Sprintf("%s-%d", label(wanted), n)
	}
}

func (t *translator) nameApp() {
	if t.Name == "" {
		t.Name = label(t.project.Name)
	}
	if !isLabel(t.Name) || strings.HasPrefix(t.Name, "kube-") {
		t.refuse(nil, fmt.Sprintf("%q cannot name an app and its namespace", t.Name),
			"pass a --name of lower-case letters, digits and dashes that begins with a letter, and not with kube-")
	}
	if len(t.project.Services) == 0 {
		t.refuse(nil, "has no active service", "add a service, or select services with --profile")
	}
}

// nameServices reserves all host names before any object name is derived, so that my_db cannot take my-db's name.
func (t *translator) nameServices() []*service {
	var all []*service
	byName := map[string]*service{}
	for _, name := range t.project.ServiceNames() {
		byName[name] = &service{ServiceConfig: t.project.Services[name]}
		all = append(all, byName[name])
		t.addHost(byName[name], name, byName[name].key())
	}
	for _, s := range all {
		t.addHost(s, s.ContainerName, s.key("container_name"))
		t.addHost(s, s.Hostname, s.key("hostname"))
		for _, network := range sortedKeys(s.Networks) {
			if s.Networks[network] != nil {
				for _, alias := range s.Networks[network].Aliases {
					t.addHost(s, alias, s.key("networks", network, "aliases"))
				}
			}
		}
		for _, link := range s.Links {
			if target, alias, _ := strings.Cut(link, ":"); byName[target] != nil {
				t.addHost(byName[target], alias, s.key("links"))
			}
		}
	}
	for _, s := range all {
		s.object, _ = t.reserve("service", s.Name, s.Name)
	}
	return all
}

func (t *translator) addHost(s *service, host string, at []string) {
	host = strings.ToLower(host)
	switch holder, taken := t.owners[objectID{"service", host}]; {
	case host == "" || slices.Contains(s.hosts, host):
	case !hostName.MatchString(host):
		t.refuse(at, fmt.Sprintf("%q is not a host name", host), "use up to 63 letters, digits, dashes and underscores")
	case taken:
		t.refuse(at, fmt.Sprintf("%q also names the service %s", host, holder), "give each service names of its own")
	default:
		t.owners[objectID{"service", host}] = s.Name
		s.hosts = append(s.hosts, host)
	}
}
