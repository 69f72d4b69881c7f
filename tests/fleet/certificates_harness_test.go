package fleet_test

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/internal/certtest"
	"github.com/atollhq/atoll/pkg/network/porttest"
	"github.com/atollhq/atoll/pkg/telemetry/telemetrytest"
	"github.com/atollhq/atoll/tests/images"
	"github.com/atollhq/atoll/tests/lab"
)

// nginxConfig takes a writable directory and the directives of one server.
const nginxConfig = `daemon off; pid %[1]s/pid; events {} http { access_log off; client_body_temp_path %[1]s/a; ` +
	`proxy_temp_path %[1]s/b; fastcgi_temp_path %[1]s/c; uwsgi_temp_path %[1]s/d; scgi_temp_path %[1]s/e; server { %[2]s } }`

// nginxApp takes the configuration, the image, the Service's annotations and the source of the volume tls.
const nginxApp = `{apiVersion: v1, kind: ConfigMap, metadata: {name: web}, data: {nginx.conf: %q}}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: web, labels: {atoll.dev/needed-to-trade: "true"}}
spec:
  selector: {matchLabels: {app: web}}
  updateStrategy: {rollingUpdate: {maxSurge: 3, maxUnavailable: 0}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
        - name: web
          image: %s
          command: [/bin/sh, -c, 'while sleep 5; do kill -HUP 1; done & exec /usr/sbin/nginx -e stderr -c /config/nginx.conf']
          readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3, timeoutSeconds: 3}
          volumeMounts: [{name: config, mountPath: /config}, {name: tls, mountPath: /tls}]
          ` + restrictedContainer + `
      volumes: [{name: config, configMap: {name: web}}, {name: tls, %[4]s}]
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {%[3]s}}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{name: http, port: 8080}, {name: tls, port: 8443}]}
`

func ingressTo(service string, hosts ...string) string {
	text := "---\napiVersion: networking.k8s.io/v1\nkind: Ingress\nmetadata: {name: " + service + "}\nspec:\n  rules:\n"
	for _, host := range hosts {
		text += fmt.Sprintf("    - {host: %q, http: {paths: [{path: /, pathType: Prefix, "+
			"backend: {service: {name: %s, port: {number: 8080}}}}]}}\n", host, service)
	}
	return text
}

// certifiedChain is a shop of three servers and a kiosk of one, with nginx, the mosquitto example and a team.
type certifiedChain struct {
	*shop
	big, kiosk  branch
	team        *worktree
	teamPushes  int
	mosquitto   telemetrytest.Mosquitto
	nginx       string // the binary
	nginxImage  string
	root        string // PEM
	officeFiles keyPairFiles
}

// branch is a site as a client on its LAN reaches it.
type branch struct {
	name    string
	site    *lab.Site
	node    *lab.Node
	address netip.Addr
	lan     []string // the command that enters the LAN
}

func newBranch(t *testing.T, name string, site *lab.Site, address netip.Addr) branch {
	router, err := site.RouterPID()
	noError(t, err)
	return branch{name, site, site.Node(1), address, inNetworkOf(router)}
}

func (b branch) host(prefix string) string { return prefix + "." + b.name + ".atoll.internal" }

type keyPairFiles struct{ chain, key string }

func openCertifiedChain(t *testing.T) *certifiedChain {
	nginxDir := os.Getenv("ATOLL_NGINX")
	if nginxDir == "" {
		t.Skip("needs ATOLL_NGINX, a directory with Debian's package unpacked; `scripts/soak balancer` makes one")
	}
	s := &certifiedChain{mosquitto: telemetrytest.FindMosquitto(t), nginx: nginxDir + "/usr/sbin/nginx"}
	office := certtest.Issue(nil, "office", x509.Certificate{NotBefore: time.Now(), IPAddresses: []net.IP{{127, 0, 0, 1}}})
	s.officeFiles = keyPairFiles{write(t, string(office.CertPEM)), write(t, string(office.KeyPEM))}
	l := lab.New(t, lab.Options{Binary: binary(t), Sites: 2, Nodes: 3, Servers: 3, RestartAfter: time.Second, Images: []string{}})
	s.shop = &shop{chain: &chain{t: t, hub: hubInLab(t, l)}, lab: l, site: l.Site(1), nodes: l.Site(1).Nodes(), sales: &salesLog{}}
	s.vip = s.nodes[0].Address().Prev().Prev()
	s.key, s.recipient = keyFile(t)
	s.hub.start()
	t.Cleanup(s.describeFailure)
	s.token = s.hub.atoll("fleet", "site", "add", shopName, "--servers", "3")
	s.prepare(s.nodes...)
	kiosk := l.Site(2).Node(1)
	s.install(s.hub.atoll("fleet", "site", "add", "kiosk", "--servers", "1"), kiosk)

	s.work, s.admin = newWorktree(s.hub, "ann"), signIn(s.hub, "operator")
	root := images.Root{}
	noError(t, root.AddLinked(t.Context(), "/bin/sh", "/bin/sleep", "/usr/bin/openssl"))
	noError(t, root.AddUnpacked(t.Context(), nginxDir, "/usr/sbin/nginx", ""))
	s.nginxImage = s.pushRoot("shop/nginx:1", root)
	s.work.commit("Two shops", map[string]string{
		"fleet.yaml":             "fleet: 1\nteams: {loyalty: {namespaces: [loyalty], hosts: ['*.atoll.internal']}}\n",
		"apps/web/app.yaml":      "namespace: shop\n",
		"apps/web/web.yaml":      s.webFile("", "", "emptyDir: {}"),
		"apps/settings/app.yaml": "{}\n",
		"apps/settings/dns.yaml": certificatesBlock(t, "yaml", "coredns-custom"),
		"apps/settings/settings.yaml": "apiVersion: atoll.dev/v1\nkind: SiteSettings\nmetadata: {name: atoll}\nspec:\n" +
			"  backups: {recipients: [" + s.recipient + "]}\n" +
			"  trade: {checks: [{name: web, scheme: https, host: 'till.${site}.atoll.internal', path: /}]}\n",
	})
	s.release = s.work.push()
	s.awaitRollout(s.release, "done", hasState(api.RolloutDone))
	s.start(append(s.others(), kiosk)...)
	s.big, s.kiosk = newBranch(t, shopName, s.site, s.vip), newBranch(t, "kiosk", l.Site(2), kiosk.Address())
	s.team = newVendor(s.work, relay(t, s.hub), "loyalty").work
	s.root = s.appRoot()
	return s
}

// certificatesBlock returns the code block of the manual's page that contains a text.
func certificatesBlock(t *testing.T, language, text string) string {
	for _, rest := range strings.Split(readText(t, "../../docs/fleet/certificates.md"), "\n```"+language+"\n")[1:] {
		if block, _, _ := strings.Cut(rest, "```"); strings.Contains(block, text) {
			return block
		}
	}
	t.Fatalf("the manual has no %s block with %q", language, text)
	return ""
}

func (s *certifiedChain) webFile(directives, annotations, volume string) string {
	config := fmt.Sprintf(nginxConfig, "/tmp", "listen 8080; return 200 ok; "+directives)
	return fmt.Sprintf(nginxApp, config, s.nginxImage, annotations, volume) +
		ingressTo("web", "till.shop.example", "till.${site}.atoll.internal")
}

// teamPush releases the team's app with a new version, so that each step also meets somebody else's rollout.
func (s *certifiedChain) teamPush() {
	s.teamPushes++
	s.team.commit("Points", map[string]string{
		"points/app.yaml": "namespace: loyalty\n",
		"points/points.yaml": fmt.Sprintf("apiVersion: v1\nkind: Service\nspec: {selector: {app: points}, ports: [{port: 8080}]}\n"+
			"metadata: {name: points, labels: {version: v%d}, annotations: {atoll.dev/tls-secret: points-tls}}\n", s.teamPushes) +
			ingressTo("points", "points.loyalty.${site}.atoll.internal"),
	})
	s.release = s.team.push()
}

// soon is like eventually, but lets the test go on after a failure.
func (s *certifiedChain) soon(what string, check func() error) {
	s.t.Helper()
	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		err := check()
		if err == nil {
			s.logf("after %s: %s", time.Since(began).Round(time.Second), what)
			return
		}
		if time.Since(began) > 3*time.Minute {
			s.t.Errorf("%s: %v", what, err)
			return
		}
	}
}

// must reports an error, and lets the test go on.
func (s *certifiedChain) must(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Errorf("%s: %v", what, err)
	}
}

// failsWith returns nil if err has a text.
func failsWith(err error, text string) error {
	if err == nil || !strings.Contains(err.Error(), text) {
		return errors.Join(fmt.Errorf("want a refusal with %q", text), err)
	}
	return nil
}

func (s *shop) runIn(network []string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 15*time.Second)
	defer cancel()
	argv := slices.Concat(network, args)
	out, err := exec.CommandContext(ctx, argv[0], argv[1:]...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %.900s", args[0], err, out)
	}
	return string(out), err
}

// appRoot downloads the root without a login.
func (s *shop) appRoot() string { return s.publicFile("/v1/app-ca/ca.crt") }

func (s *shop) publicFile(path string) string {
	text, err := s.runIn(s.hub.in, "curl", "-fsS", "--noproxy", "*", "--cacert", s.hub.caFile(), s.hub.url()+path)
	noError(s.t, err)
	return text
}

func (s *certifiedChain) allCRLs() string {
	return s.hub.kubectl("get", "--raw", "/v1/app-ca/all.crl") + "\n"
}

// handshake has openssl verify a server, and returns what openssl prints. CRLs in trusted are checked too.
func (s *certifiedChain) handshake(b branch, port uint16, host, trusted string) (string, error) {
	args := []string{
		"openssl", "s_client", "-connect", netip.AddrPortFrom(b.address, port).String(), "-servername", host, "-showcerts",
		"-verify_hostname", host, "-verify_return_error", "-CAfile", write(s.t, trusted),
	}
	if strings.Contains(trusted, "X509 CRL") {
		args = append(args, "-crl_check_all", "-x509_strict")
	}
	return s.runIn(b.lan, args...)
}

func (s *certifiedChain) verifies(b branch, port uint16, host, trusted string) error {
	_, err := s.handshake(b, port, host, trusted)
	return err
}

// keyPair copies a TLS Secret to files.
func (s *certifiedChain) keyPair(b branch, namespace, name string) keyPairFiles {
	s.t.Helper()
	var secret corev1.Secret
	eventually(s.t, 2*time.Minute, "the Secret "+name+" of "+b.name, func() error {
		client, err := b.site.API(b.node)
		if err != nil {
			return err
		}
		defer client.Close()
		return client.Get(s.t.Context(), "/api/v1/namespaces/"+namespace+"/secrets/"+name, &secret)
	})
	return keyPairFiles{write(s.t, string(secret.Data["tls.crt"])), write(s.t, string(secret.Data["tls.key"]))}
}

// signWith has openssl issue a certificate for one day with a site's intermediate.
func (s *certifiedChain) signWith(ca keyPairFiles, subject, altName string) keyPairFiles {
	leaf, key := write(s.t, ""), write(s.t, "")
	_, err := s.runIn(nil, "openssl", "req", "-x509", "-config", os.DevNull, "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
		"-nodes", "-days", "1", "-CA", ca.chain, "-CAkey", ca.key, "-subj", subject, "-addext", "subjectAltName="+altName,
		"-out", leaf, "-keyout", key)
	noError(s.t, err)
	return keyPairFiles{write(s.t, readText(s.t, leaf)+strings.TrimSuffix(readText(s.t, ca.chain), s.root)), key}
}

// startNginx serves TLS on loopback, and answers with the client's subject.
func (s *certifiedChain) startNginx(pair keyPairFiles, directives string) (address netip.AddrPort, stop func()) {
	address, dir := porttest.Reserve(s.t), s.t.TempDir()
	server := fmt.Sprintf("listen %s ssl; ssl_certificate %s; ssl_certificate_key %s; return 200 $ssl_client_s_dn; %s",
		address, pair.chain, pair.key, directives)
	config := write(s.t, "master_process off; "+fmt.Sprintf(nginxConfig, dir, server))
	stop = startPeer(s.t, dir, nil, s.nginx, "-p", dir, "-e", filepath.Join(dir, "log"), "-c", config)
	eventually(s.t, time.Minute, "nginx", func() error {
		conn, err := net.Dial("tcp", address.String())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return address, stop
}

// officeSees starts the head office's nginx and mosquitto as the manual configures them, with the hub's present CRLs.
// Both must know each client by its subject, or refuse the client if that is "".
func (s *certifiedChain) officeSees(subjects map[keyPairFiles]string) error {
	files := strings.NewReplacer("/etc/shops/ca.crt", write(s.t, s.root), "/etc/shops/all.crl", write(s.t, s.allCRLs()))
	web, stop := s.startNginx(s.officeFiles, files.Replace(certificatesBlock(s.t, "nginx", "ssl_crl")))
	defer stop()
	port := fmt.Sprint(porttest.Reserve(s.t).Port())
	broker := s.mosquitto.Broker(fmt.Sprintf("listener %s 127.0.0.1\ncertfile %s\nkeyfile %s\n", port, s.officeFiles.chain,
		s.officeFiles.key) + files.Replace(certificatesBlock(s.t, "text", "crlfile")))
	var errs []error
	for pair, subject := range subjects {
		client := []string{"--cert", pair.chain, "--key", pair.key}
		out, err := s.runIn(nil, append([]string{"curl", "-sS", "--noproxy", "*", "--cacert", s.officeFiles.chain, "https://" + web.String()}, client...)...)
		if err != nil || (subject != "" && out != subject) || (subject == "" && !strings.Contains(out, "SSL certificate error")) {
			errs = append(errs, fmt.Errorf("nginx answers %q, want the subject %q", out, subject))
		}
		err = s.publishOne(s.mosquitto, append(client, "-h", "127.0.0.1", "-p", port, "--cafile", s.officeFiles.chain)...)
		if (err == nil) != (subject != "") {
			errs = append(errs, fmt.Errorf("mosquitto, for the subject %q: %s", subject, broker.Output()), err)
		}
	}
	broker.Stop()
	for _, subject := range subjects {
		if !strings.Contains(broker.Output(), subject) {
			errs = append(errs, fmt.Errorf("mosquitto had no user %s: %s", subject, broker.Output()))
		}
	}
	return errors.Join(errs...)
}

func (s *certifiedChain) publishOne(m telemetrytest.Mosquitto, args ...string) error {
	ctx, cancel := context.WithTimeout(s.t.Context(), 10*time.Second)
	defer cancel()
	out, err := m.Command(ctx, "mosquitto_pub", append(args, "-d", "-q", "1", "-t", fridgeTopics+"door", "-m", "open")...).CombinedOutput()
	if !brokersAcknowledgement.Match(out) {
		return errors.Join(fmt.Errorf("mosquitto_pub: %s", out), err)
	}
	return nil
}
