package fleet_test

import (
	"regexp"
	"strings"
)

func (s *shop) requestsPassThroughKine() {
	s.inShopNamespace("create", "configmap", "through-kine")
	s.inShopNamespace("delete", "configmap", "through-kine")
	s.hub.kubectl("create", "secret", "generic", "through-kine")
	s.hub.kubectl("delete", "secret", "through-kine")
	for name, kubectl := range map[string]func(...string) string{"the site": s.inShopNamespace, "the hub": s.hub.kubectl} {
		counted := regexp.MustCompile(`atoll_kine_calls_total\S+ [1-9]\d*`).FindAllString(kubectl("get", "--raw", "/metrics"), -1)
		s.logf("%s: %s", name, counted)
		if !mentions(strings.Join(counted, " "), "get", "list", "create", "update", "delete") {
			s.t.Errorf("some kind of request of %s bypasses kine", name)
		}
	}
}
