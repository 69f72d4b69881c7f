package fleet_test

import (
	"bufio"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const shopOffice = `apiVersion: apps/v1
kind: StatefulSet
metadata: {name: office}
spec:
  serviceName: office
  selector: {matchLabels: {app: office}}
  template:
    metadata: {labels: {app: office}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: main, image: "%s/shop/hello:1"}]
---
{apiVersion: v1, kind: Service, metadata: {name: office}, spec: {clusterIP: None, selector: {app: office}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: device}, spec: {type: LoadBalancer, selector: {app: office}, ports: [{port: 8080}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: first}, spec: {type: ExternalName, externalName: office-0.office.shop.svc.cluster.local}}
---
{apiVersion: v1, kind: Service, metadata: {name: scale}, spec: {type: ExternalName, externalName: scale.shop.test}}
`

// officeIngress returns an Ingress for the host HOST.test. "n/" abbreviates the prefix of ingress-nginx's annotations.
func officeIngress(name, host, path, service, annotations string) string {
	return fmt.Sprintf(`---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: %s, annotations: {%s}}
spec:
  ingressClassName: atoll
  rules: [{host: %s.test, http: {paths: [{path: %q, pathType: ImplementationSpecific, backend: {service: {name: %s, port: {number: 8080}}}}]}}]
`, name, strings.ReplaceAll(" "+annotations, " n/", " nginx.ingress.kubernetes.io/"), host, path, service)
}

// officeCase is a request from the LAN, and a pattern for the status code followed by the body.
type officeCase struct{ host, path, login, want string }

// TestShopBackOffice serves a back office beside the till: logins, ExternalNames and the access log. With every feature
// on, it also compares the nodes' sockets with the table of ports.
func TestShopBackOffice(t *testing.T) {
	tier.Soak(t, 4*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	s.pushOffice()
	const hello = "^200 hello from office-0"
	cases := []officeCase{
		{"first", "/", "", hello}, {"scale", "/", "", hello}, {"capitals", "/", "", "^403"},
		{"staff", "/", "", "^401"}, {"staff", "/", "ann:wrong", "^401"}, {"staff", "/", "ann:secret", hello},
		{"asks", "/headers", "", "(?s)^200 .*Content-Type: text/plain"}, {"broken", "/", "", "^500"},
		{"paths", "/files/a%2Fb/x|y", "", "^404"}, {"paths", "/admin/a%2Fb//c", "", "^404"},
	}
	s.hubSays(`office +healthy`, "fleet", "site", "show", shopName)
	s.officeAnswers(cases...)
	if log := s.inShopNamespace("logs", "office-0"); !strings.Contains(log, "GET /files/a%2Fb/x%7Cy ") || !strings.Contains(log, "GET /a%2Fb/c ") {
		t.Errorf("the pod did not get the encoded slashes:\n%s", log)
	}
	log, err := s.nodes[0].Exec(t.Context(), "cat", "/var/lib/atoll/agent/ingress/access.log")
	if !strings.Contains(log, `"user":"ann","method":"GET","host":"staff.test","path":"/","status":200`) || strings.Contains(log, "/sale/") {
		t.Errorf("the access log: %v\n%s", err, log)
	}
	s.compareSockets()

	// Passwords and resolved names stay in force at every moment of a restart.
	restarted, n := make(chan error, 1), s.others(s.databaseNode(s.nodes[0]))[0]
	go func() { restarted <- errors.Join(n.Restart(t.Context()), n.WaitReady(t.Context())) }()
	for ; len(restarted) == 0; time.Sleep(200 * time.Millisecond) {
		if err := s.askOffice(n.Address(), cases); err != nil {
			t.Errorf("during a restart: %v", err)
			break
		}
	}
	noError(t, <-restarted)

	s.inShopNamespace("delete", "pod", "office-0")
	s.officeAnswers(cases...)

	misspelt := strings.Replace(s.work.git("show", "HEAD:apps/office/office.yaml"), "scale.shop.test", "scael.shop.test", 1)
	s.work.commit("Misspell the scale", map[string]string{"apps/office/office.yaml": misspelt})
	s.work.push()
	s.hubSays(`office .*Ingress/shop/scale: not served: the ExternalName scael.shop.test .* cannot be resolved`, "fleet", "site", "show", shopName)
	s.officeAnswers(officeCase{"scale", "/", "", "^503"}, cases[0])
	s.wantAllSales()
}

func (s *shop) pushOffice() {
	root, err := lab.Repository()
	noError(s.t, err)
	hello := filepath.Join(root, "out", "images", "programs", "hello")
	noError(s.t, lab.BuildStatic(s.t.Context(), root, "./tests/images/hello", hello))
	content, err := os.ReadFile(hello)
	noError(s.t, err)
	s.work.pushImage("shop/hello:1", "hello", content)

	htpasswd := exec.CommandContext(s.t.Context(), "htpasswd", "-ni", "ann")
	htpasswd.Stdin = strings.NewReader("secret\n")
	users, err := htpasswd.Output()
	noError(s.t, err)
	secret := filepath.Join(s.work.dir, "apps", "office", "secret.yaml")
	noError(s.t, os.MkdirAll(filepath.Dir(secret), 0o755))
	noError(s.t, os.WriteFile(secret, fmt.Appendf(nil, "apiVersion: v1\nkind: Secret\nmetadata: {name: staff, namespace: shop}\nstringData: {auth: %q}\n", users), 0o600))
	s.hub.atoll("fleet", "secret", "encrypt", secret)

	s.work.commit("The back office", map[string]string{
		"apps/settings/settings.yaml": s.settingsFile(shopOptions{}) +
			fmt.Sprintf("  telemetry: {}\n  dns: {hosts: [{ip: %s, hostnames: [scale.shop.test]}]}\n", s.databaseNode(s.nodes[0]).Address()),
		"apps/listeners/app.yaml":       "dependsOn: [till]\n",
		"apps/listeners/listeners.yaml": shopListeners,
		"apps/office/app.yaml":          "{}\n",
		"apps/office/office.yaml": fmt.Sprintf(shopOffice, s.hub.address) +
			officeIngress("first", "first", "/", "first", "") + officeIngress("scale", "scale", "/", "scale", "") +
			officeIngress("capitals", "capitals", "/", "office", "n/Whitelist-Source-Range: 192.0.2.0/24") +
			officeIngress("staff", "staff", "/", "office", "n/auth-type: basic, n/auth-secret: staff, n/enable-access-log: 'true'") +
			officeIngress("asks", "asks", "/", "office", "n/auth-url: 'https://$host/healthz', n/auth-response-headers: Content-Type") +
			officeIngress("asked", "asks", "/healthz", "office", "") +
			officeIngress("broken", "broken", "/", "office", "n/auth-url: 'http://office.shop.svc.cluster.local:8080/missing'") +
			officeIngress("paths", "paths", "/", "office", "traefik.ingress.kubernetes.io/router.priority: '20'") +
			officeIngress("cut", "paths", "/admin(/|$)(.*)", "office", "n/rewrite-target: /$2"),
	})
	s.release = s.work.push()
}

// officeAnswers waits until every node gives the answers.
func (s *shop) officeAnswers(cases ...officeCase) {
	s.t.Helper()
	eventually(s.t, 90*time.Second, "the back office", func() (err error) {
		for _, n := range s.nodes {
			err = errors.Join(err, s.askOffice(n.Address(), cases))
		}
		return err
	})
}

func (s *shop) askOffice(node netip.Addr, cases []officeCase) (all error) {
	for _, c := range cases {
		if got, err := s.rawGet(node, c); !regexp.MustCompile(c.want).MatchString(got) {
			all = errors.Join(all, fmt.Errorf("%v at %s: got %q", c, node, got), err)
		}
	}
	return all
}

// rawGet writes the request itself, because net/http would encode the path anew.
func (s *shop) rawGet(node netip.Addr, c officeCase) (string, error) {
	conn, err := dialIn(s.sales.netns, node.String()+":80")
	if err != nil {
		return "", err
	}
	defer func() { _ = conn.Close() }()
	_, err = fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s.test\r\nAuthorization: Basic %s\r\n\r\n",
		c.path, c.host, base64.StdEncoding.EncodeToString([]byte(c.login)))
	if err := errors.Join(err, conn.SetDeadline(time.Now().Add(10*time.Second))); err != nil {
		return "", err
	}
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		return "", err
	}
	body, err := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, body), err
}
