package fleet_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
)

const (
	// A short deadline, because a release that was put back stays undecided for that long. The lab's payment provider has a
	// private address.
	teamShopFleet = `fleet: 1
strategy: {progressDeadline: 90s}
teams:
  pos: {namespaces: [pos], hosts: [till.test], lan: [10.0.0.0/8], quota: {limits.memory: 2Gi}}
  signs: {namespaces: [signs], ports: [8443]}
`
	teamShopSettings = `apiVersion: atoll.dev/v1
kind: SiteSettings
metadata: {name: atoll, annotations: {fleet.atoll.dev/backups: declined}}
spec:
  trade: {checks: [{name: sale, scheme: http, host: till.test, method: POST, path: /sale/0, contains: sold}]}
`
	restrictedContainer = "securityContext: {runAsNonRoot: true, runAsUser: 1000, allowPrivilegeEscalation: false, " +
		"seccompProfile: {type: RuntimeDefault}, capabilities: {drop: [ALL]}}"

	// teamWorkload takes a name, an image of tests/images/till, the replicas, a version and further variables.
	teamWorkload = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  replicas: %[3]d
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      containers:
        - name: main
          image: %[2]s
          env: [{name: TILL_VERSION, value: %[4]q}, %[5]s]
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2, timeoutSeconds: 3}
          ` + restrictedContainer + `
---
apiVersion: v1
kind: Service
metadata: {name: %[1]s}
spec: {selector: {app: %[1]s}, ports: [{port: 80, targetPort: 8080}]}
`
	posIngress = `apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: till}
spec:
  rules:
    - host: till.test
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: till, port: {number: 80}}}}]}
`
	posVariables = "{name: TILL_COLUMN, value: %q}, {name: PAYMENT_URL, value: %q}, " +
		"{name: PAYMENT_KEY, valueFrom: {secretKeyRef: {name: pay, key: password}}}, " +
		"{name: PGPASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}"

	// clearSecret takes a name and a password.
	clearSecret = `apiVersion: v1
kind: Secret
metadata: {name: %s, annotations: {fleet.atoll.dev/clear-text: allowed}}
stringData: {password: %s}
`
	firstPaymentKey, secondPaymentKey = "first-key", "second-key"
)

// teamShop is a shop with three owners. Team pos runs PostgreSQL and a till whose sales need a payment
// provider, team signs runs a board that no sale needs, and the platform has the trade check.
type teamShop struct {
	*shop
	pos, signs *worktree
	provider   *paymentProvider
}

// openTeamShop returns a steady shop without suspects: the site gets all apps with its first release.
func openTeamShop(t *testing.T, o shopOptions) *teamShop {
	t.Helper()
	s := &teamShop{}
	o.oneNode, o.tillHost, o.deploy = !o.threeServers, "till.test", s.deploy
	openShop(t, o)
	s.sales.setPatience(5 * time.Second) // as the trade check has, since other shops share the machine
	// Only now, because a rollout that can halt would have waited for the site's first contact.
	s.work.commit("Halt at a failure", s.edited("fleet.yaml", "strategy: {", "strategy: {halt: {failures: 1}, "))
	s.release = s.work.push()
	s.awaitTrading(shopName)
	s.awaitSteady()
	return s
}

func (s *teamShop) deploy(blank *shop, databaseArchive string) {
	s.shop, s.provider = blank, blank.startProvider()
	s.work.commit("Two teams", map[string]string{
		"fleet.yaml": teamShopFleet, "settings/app.yaml": "{}\n", "settings/settings.yaml": teamShopSettings,
	})
	s.awaitRollout(s.work.push(), "done", hasState(api.RolloutDone))
	s.pos, s.signs = s.admitTeam("pos"), s.admitTeam("signs")
	s.signs.commit("The board", s.boardFiles("1"))
	s.signs.push()

	s.pos.pushArchive("pos/db:1", databaseArchive)
	forTeam := strings.NewReplacer(
		"  labels: {atoll.dev/needed-to-trade: \"true\"}\n", "", "/shop/db:1", "/pos/db:1\n          "+restrictedContainer)
	s.pos.commit("The database", map[string]string{
		"db/app.yaml":    "namespace: pos\n",
		"db/db.yaml":     forTeam.Replace(fmt.Sprintf(shopDatabase, s.hub.address)),
		"db/secret.yaml": fmt.Sprintf(clearSecret, "db", "unchecked"),
	})
	s.pos.commit("The till", s.tillFiles(posTill{version: "1"}))
	s.release = s.pos.push()
}

// admitTeam returns the repository of a declared team, and pushes tests/images/till as TEAM/app:1.
func (s *shop) admitTeam(team string) *worktree {
	w := newVendor(s.work, relay(s.t, s.hub), team).work
	w.pushImage(team+"/app:1", "till", tillBinary(s.t))
	return w
}

func (s *shop) boardFiles(version string) map[string]string {
	return map[string]string{
		"board/app.yaml":   "namespace: signs\n",
		"board/board.yaml": fmt.Sprintf(teamWorkload, "board", s.hub.address+"/signs/app:1", 1, version, ""),
	}
}

// posTill is a release of the till. Only version is required.
type posTill struct{ version, key, column, strategy string }

// tillFiles returns a chart, so that a release can add a hook.
func (s *teamShop) tillFiles(r posTill) map[string]string {
	variables := fmt.Sprintf(posVariables, r.column, s.provider.url)
	return map[string]string{
		"till/app.yaml":               "namespace: pos\ndependsOn: [db]\nstrategy: {" + r.strategy + "}\n",
		"till/Chart.yaml":             "{apiVersion: v2, name: till, version: 1.0.0}\n",
		"till/templates/till.yaml":    fmt.Sprintf(teamWorkload, "till", s.hub.address+"/pos/app:1", 1, r.version, variables),
		"till/templates/ingress.yaml": posIngress,
		"till/templates/secret.yaml":  fmt.Sprintf(clearSecret, "pay", cmp.Or(r.key, firstPaymentKey)),
	}
}

func (s *teamShop) releaseTill(r posTill) appChange {
	s.t.Helper()
	return s.pushApp(s.pos, "till", s.tillFiles(r))
}

func (s *teamShop) releaseBoard(version string) appChange {
	s.t.Helper()
	return s.pushApp(s.signs, "board", s.boardFiles(version))
}

func (s *teamShop) kubectl(namespace string, args ...string) string {
	s.t.Helper()
	return strings.TrimSpace(s.on(s.nodes[0], append([]string{"kubectl", "-n", namespace}, args...)...))
}

func (s *teamShop) wantBoard(version string) {
	s.t.Helper()
	got := s.kubectl("signs", "get", "deployment/board", "-o", "jsonpath={.spec.template.spec.containers[0].env[0].value}")
	if got != version {
		s.t.Errorf("the site has board %s, and not %s", got, version)
	}
}

func (s *teamShop) powerCut() {
	s.t.Helper()
	s.logf("the power fails")
	s.kill(s.nodes...)
	s.start(s.nodes...)
}
