package fleet_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/security/pki"
	"github.com/atollhq/atoll/tests/lab"
)

// cisControls are the numbers in kube-bench's cis-1.12.
const cisControls = "1.1.1-1.1.21 1.2.1-1.2.30 1.3.1-1.3.7 1.4.1-1.4.2 2.1-2.7 3.1.1-3.1.3 3.2.1-3.2.2 4.1.1-4.1.10 " +
	"4.2.1-4.2.14 4.3.1 5.1.1-5.1.13 5.2.1-5.2.12 5.3.1-5.3.2 5.4.1-5.4.2 5.5.1 5.6.1-5.6.4"

// Patterns for the values of flags.
const (
	isFile     = `^/`
	onlyStrong = `^\[(TLS_ECDHE_\w+_(GCM|POLY1305)_SHA\d+[, \]])+$`
)

var controlRange = regexp.MustCompile(`((?:\d\.)+)(\d+)(?:-(?:\d\.)+(\d+))?`)

// controlsIn expands a text such as "1.2.1, 2.1-2.3".
func controlsIn(text string) (controls []string) {
	for _, m := range controlRange.FindAllStringSubmatch(text, -1) {
		first, _ := strconv.Atoi(m[2]) // the pattern allows only digits
		last, _ := strconv.Atoi(cmp.Or(m[3], m[2]))
		for i := first; i <= last; i++ {
			controls = append(controls, m[1]+strconv.Itoa(i))
		}
	}
	return controls
}

// cisCheck examines a running server: its files, the flags that its components report, and what its API refuses.
type cisCheck struct {
	t       *testing.T
	node    *lab.Node
	admin   *http.Client
	checked map[string]bool
}

// checkCIS requires that each control either passes, or has one row on the hardening page.
func checkCIS(t *testing.T, s *shop, leader *lab.Node) {
	api, err := s.site.API(leader)
	noError(t, err)
	defer api.Close()
	transport := api.Transport().(*http.Transport).Clone()
	transport.TLSClientConfig.ServerName, transport.DisableKeepAlives = "localhost", true
	c := &cisCheck{t: t, node: leader, admin: &http.Client{Transport: transport}, checked: map[string]bool{}}
	c.files()
	c.apiServer()
	c.controllers()
	c.kubelet()
	c.policies()

	page, err := os.ReadFile("../../docs/production/hardening.md")
	noError(t, err)
	listed := controlsIn(strings.Join(regexp.MustCompile(`(?m)^\| \d[^|]*`).FindAllString(string(page), -1), " "))
	got, all := slices.AppendSeq(listed, maps.Keys(c.checked)), controlsIn(cisControls)
	slices.Sort(got)
	slices.Sort(all)
	if !slices.Equal(got, all) {
		t.Errorf("the checks and the page cover\n%v, want each of these once:\n%v", got, all)
	}
	t.Logf("%d of %d controls are checked", len(c.checked), len(all))
	if !mentions(string(page), fmt.Sprint(len(all), " controls"), fmt.Sprint(len(c.checked), " pass")) {
		t.Error("the hardening page has other figures")
	}
}

// want compares evidence with a pattern, which "!" negates.
func (c *cisCheck) want(controls, what, got, pattern string) {
	c.t.Helper()
	for _, control := range controlsIn(controls) {
		c.checked[control] = true
	}
	expression, negated := strings.CutPrefix(pattern, "!")
	if regexp.MustCompile(expression).MatchString(got) == negated {
		c.t.Errorf("%s: %s is %q, want %s", controls, what, got, pattern)
	}
}

func (c *cisCheck) shell(command string) string {
	c.t.Helper()
	out, err := c.node.Exec(c.t.Context(), "sh", "-c", command)
	if err != nil {
		c.t.Error(err)
	}
	return out
}

// call sends a GET, or a POST of JSON, to a port on the node's loopback.
func (c *cisCheck) call(port int, path, body string) string {
	c.t.Helper()
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(c.t.Context(), method, fmt.Sprint("https://127.0.0.1:", port, path), strings.NewReader(body))
	noError(c.t, err)
	request.Header.Set("Content-Type", "application/json")
	if path == "/flagz" {
		request.Header.Set("Accept", "application/json;v=v1beta1;g=config.k8s.io;as=Flagz")
	}
	response, err := c.admin.Do(request)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = response.Body.Close() }()
	answer, err := io.ReadAll(response.Body)
	noError(c.t, err)
	return string(answer)
}

// flags takes rows of controls, flag and pattern.
func (c *cisCheck) flags(port int, rows [][3]string) {
	c.t.Helper()
	var reported struct{ Flags map[string]string }
	answer := c.call(port, "/flagz", "")
	err := json.Unmarshal([]byte(answer), &reported)
	for _, row := range rows {
		value, known := reported.Flags[row[1]]
		if !known {
			c.t.Errorf("port %d reports no flag %s: %.100s (%v)", port, row[1], answer, err)
		}
		c.want(row[0], row[1], value, row[2])
	}
}

func (c *cisCheck) files() {
	const data, keys = config.DefaultDataDir, config.DefaultDataDir + "/*/tls"
	p := pki.PathsIn(data)
	for _, row := range []struct{ controls, files, mode string }{
		{"1.1.9 1.1.10", data + "/agent/etc/cni/net.d/*", "600"},
		{"1.1.11", data + "/server/db", "700"},
		{"1.1.13 1.1.14", config.DefaultKubeconfig + " " + p.AdminKubeconfig, "600"},
		{"1.1.15-1.1.18", p.SchedulerKubeconfig + " " + p.ControllerManagerKubeconfig, "600"},
		{"1.1.19", "$(find " + keys + ")", `\d+`},
		{"1.1.20", "$(find " + keys + " -type f)", "6[04][04]"},
		{"1.1.21", "$(grep -rl 'PRIVATE KEY' " + keys + ")", "600"},
		{"4.1.3-4.1.6", p.KubeProxyKubeconfig + " /run/atoll/kube-proxy.kubeconfig " + p.KubeletKubeconfig, "600"},
		{"4.1.7 4.1.8", p.AgentClientCA, "6[04][04]"},
		{"4.1.9 4.1.10", data + "/agent/etc/kubelet.yaml", "600"},
		{"", "/run/atoll/kine.sock", "[67]00"}, // the reason for an exception
	} {
		c.want(row.controls, "mode and owner", c.shell("stat -Lc '%a %u:%g %n' "+row.files), `^(`+row.mode+` 0:0 .*\n)+$`)
	}
	c.want("1.2.28", "the first provider", c.shell(`grep -oE '"(secretbox|identity)"' `+p.EncryptionConfig), `^"secretbox"`)
}

func (c *cisCheck) apiServer() {
	c.flags(6443, [][3]string{
		{"1.2.1", "anonymous-auth", "false"},
		{"1.2.2", "token-auth-file", "^$"},
		{"1.2.3 1.2.9 1.2.10 1.2.14", "enable-admission-plugins", `^\[NodeRestriction,DenyServiceExternalIPs,EventRateLimit\]$`},
		{"1.2.4", "kubelet-client-certificate", isFile},
		{"1.2.4", "kubelet-client-key", isFile},
		{"1.2.5", "kubelet-certificate-authority", isFile},
		{"1.2.6-1.2.8", "authorization-mode", `^\[Node,RBAC\]$`},
		{"1.2.12 1.2.13", "disable-admission-plugins", `^\[\]$`},
		{"1.2.15", "profiling", "false"},
		{"1.2.16", "audit-log-path", isFile},
		{"1.2.17", "audit-log-maxage", "^30$"},
		{"1.2.18", "audit-log-maxbackup", "^10$"},
		{"1.2.19", "audit-log-maxsize", "^100$"},
		{"1.2.20", "request-timeout", "^1m0s$"},
		{"1.2.21", "service-account-lookup", "true"},
		{"1.2.22", "service-account-key-file", `^\[/`},
		{"1.2.24", "tls-cert-file", isFile},
		{"1.2.24", "tls-private-key-file", isFile},
		{"1.2.25", "client-ca-file", isFile},
		{"1.2.27", "encryption-provider-config", isFile},
		{"1.2.29", "tls-cipher-suites", onlyStrong},
		{"1.2.30", "service-account-extend-token-expiration", "false"},
		{"3.1.3", "enable-bootstrap-token-auth", "false"},
		{"3.2.1", "audit-policy-file", isFile},
	})
}

func (c *cisCheck) controllers() {
	c.flags(10257, [][3]string{
		{"1.3.1", "terminated-pod-gc-threshold", "^100$"},
		{"1.3.2", "profiling", "false"},
		{"1.3.3", "use-service-account-credentials", "true"},
		{"1.3.4", "service-account-private-key-file", isFile},
		{"1.3.5", "root-ca-file", isFile},
		{"1.3.6", "feature-gates", "!RotateKubeletServerCertificate"},
	})
	c.flags(10259, [][3]string{{"1.4.1", "profiling", "false"}})
	_, sockets := tcpListeners(c.t, c.node)
	for control, port := range map[string]uint16{"1.3.7": 10257, "1.4.2": 10259, "4.3.1": 10249} {
		found := slices.DeleteFunc(slices.Clone(sockets), func(s netip.AddrPort) bool { return s.Port() != port })
		c.want(control, "the listener", fmt.Sprint(found), `^\[127\.0\.0\.1:\d+\]$`)
	}
}

func (c *cisCheck) kubelet() {
	var reported struct{ KubeletConfig map[string]json.RawMessage }
	noError(c.t, json.Unmarshal([]byte(c.call(6443, "/api/v1/nodes/"+c.node.Hostname()+"/proxy/configz", "")), &reported))
	for _, row := range [][3]string{
		{"4.2.1", "authentication", "anonymous:{enabled:false}"},
		{"4.2.2", "authorization", "mode:Webhook"},
		{"4.2.3", "authentication", "clientCAFile:/"},
		{"4.2.4", "readOnlyPort", "^0?$"},
		{"4.2.5", "streamingConnectionIdleTimeout", "!^0"},
		{"4.2.6", "makeIPTablesUtilChains", "true"},
		{"4.2.8", "eventRecordQPS", "^[1-9]"},
		{"4.2.9", "tlsCertFile", isFile},
		{"4.2.9", "tlsPrivateKeyFile", isFile},
		{"4.2.12", "tlsCipherSuites", onlyStrong},
		{"4.2.13", "podPidsLimit", "^[1-9]"},
		{"4.2.14 5.6.2", "seccompDefault", "true"},
		{"", "protectKernelDefaults", "true"}, // only older editions ask for it
	} {
		c.want(row[0], row[1], strings.ReplaceAll(string(reported.KubeletConfig[row[1]]), `"`, ""), row[2])
	}
}

func (c *cisCheck) policies() {
	for _, row := range [][3]string{
		{"5.1.2", "get", "secrets"}, {"5.1.2", "list", "secrets"}, {"5.1.2", "watch", "secrets"}, {"5.1.4", "create", "pods"},
	} {
		review := fmt.Sprintf(`{"spec": {"groups": ["system:authenticated", "system:serviceaccounts"],
			"resourceAttributes": {"namespace": "shop", "verb": %q, "resource": %q}}}`, row[1], row[2])
		c.want(row[0], "the review", c.call(6443, "/apis/authorization.k8s.io/v1/subjectaccessreviews", review), `"allowed":false`)
	}
	dryRun := func(resource, spec string) string {
		return c.call(6443, "/api/v1/namespaces/shop/"+resource+"?dryRun=All", `{"metadata": {"name": "a"}, "spec": `+spec+`}`)
	}
	c.want("1.2.3", "the answer", dryRun("services", `{"externalIPs": ["192.0.2.1"], "ports": [{"port": 80}]}`), "external IPs is denied")
	refusal := dryRun("pods", `{"hostPID": true, "hostIPC": true, "hostNetwork": true,
		"securityContext": {"windowsOptions": {"hostProcess": true}}, "volumes": [{"name": "a", "hostPath": {"path": "/tmp"}}],
		"containers": [{"name": "a", "image": "a", "securityContext": {"privileged": true}, "ports": [{"containerPort": 81, "hostPort": 81}]}]}`)
	for control, word := range map[string]string{
		"5.2.1": "baseline", "5.2.2": "privileged", "5.2.3": "hostPID", "5.2.4": "hostIPC", "5.2.5": "hostNetwork",
		"5.2.10": "hostProcess", "5.2.11": "hostPath", "5.2.12": "hostPort",
	} {
		c.want(control, "the answer", refusal, "violates PodSecurity.*"+word)
	}
	c.want("5.3.1", "the CNI configuration", c.shell("cat "+config.DefaultDataDir+"/agent/etc/cni/net.d/*"), `policy\.sock`)
}
