package fleet_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestAppCertificates follows two shops under one root through their lives, as openssl, nginx and mosquitto see them.
func TestAppCertificates(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.Balancers, tier.Mosquitto)
	s := openCertifiedChain(t)
	s.optIn()
	s.neitherPassesForTheOther()
	s.renewWithoutUplink()
	s.rebootWithoutQuorum()
	s.rekeyShop()
	s.restoreKiosk()
	s.restoreHub()
	s.revokeKiosk()
}

func (s *certifiedChain) awaitBoth() {
	s.awaitTrading(s.big.name)
	s.awaitTrading(s.kiosk.name)
}

// awaitServing waits until every TLS port of a site verifies with the root and the hub's CRLs.
func (s *certifiedChain) awaitServing(b branch) {
	s.t.Helper()
	s.soon("the ingress of "+b.name+" is trusted", func() error { return s.verifies(b, 443, b.host("till"), s.root+s.allCRLs()) })
	s.refreshVolumes(b)
	trusted, fridge := s.root+s.allCRLs(), s.mosquitto
	fridge.Enter = b.lan
	s.soon("the apps of "+b.name+" are trusted", func() error {
		return errors.Join(s.verifies(b, 8443, b.host("web.shop"), trusted), s.verifies(b, 8883, b.host("mosquitto.mqtt"), trusted),
			s.verifies(b, 443, b.host("points.loyalty"), trusted),
			// The LAN has no DNS, so only openssl checks the name.
			s.publishOne(fridge, "-h", b.address.String(), "-p", "8883", "--cafile", write(s.t, s.root), "--insecure",
				"-u", "fridge", "-P", "fridge-secret"))
	})
	s.soon("no status of "+b.name+" has a problem", func() error { return s.statusSays(b, "certificate|intermediate", false) })
}

// refreshVolumes saves the minute that a kubelet may take to notice a changed Secret.
func (s *certifiedChain) refreshVolumes(b branch) {
	_, _ = b.node.Exec(s.t.Context(), "atoll", "kubectl", "annotate", "pods", "-A", "--all", "--overwrite", fmt.Sprint("at=", time.Now().Unix()))
}

func (s *certifiedChain) statusSays(b branch, pattern string, want bool) error {
	atSite, siteErr := b.node.Exec(s.t.Context(), "sh", "-c", "atoll status; true")
	atHub, hubErr := s.hub.ask("fleet", "site", "show", b.name)
	if re := regexp.MustCompile(pattern); re.MatchString(atSite) != want || re.MatchString(atHub) != want {
		return errors.New(atSite + atHub)
	}
	return errors.Join(siteErr, hubErr)
}

func (s *certifiedChain) optIn() {
	s.awaitBoth()
	var siteCA string
	s.soon("the site's own CA serves all hosts", func() (err error) {
		siteCA, err = s.runIn(s.big.lan, "curl", "-fsS", "--noproxy", "*", "http://"+s.vip.String()+"/.well-known/atoll/ca.crt")
		return errors.Join(err, s.verifies(s.big, 443, "till.shop.example", siteCA), s.verifies(s.big, 443, s.big.host("till"), siteCA))
	})
	s.on(s.big.node, "kubectl", "-n", "loyalty", "create", "secret", "generic", "points-tls", "--from-literal", "tls.key=mine")
	s.teamPush()
	s.soon("the missing opt-in is reported", func() error { return s.statusSays(s.kiosk, "points.*issuer to hub", true) })
	s.must("the root before the opt-in", failsWith(s.verifies(s.big, 443, s.big.host("till"), s.root), "unable to get local issuer"))

	s.addMosquittoExample(s.mosquitto)
	s.work.commit("Opt in", s.edited("apps/settings/settings.yaml", "spec:\n", "spec:\n  certificates: {issuer: hub}\n"))
	s.work.commit("TLS in nginx", map[string]string{"apps/web/web.yaml": s.webFile(
		"listen 8443 ssl; ssl_certificate /tls/tls.crt; ssl_certificate_key /tls/tls.key;",
		"atoll.dev/tls-secret: web-tls", "secret: {secretName: web-tls}")})
	s.release = s.work.push()
	s.awaitBoth()
	s.soon("the foreign Secret is reported", func() error { return s.statusSays(s.big, "points-tls exists, and is not atoll's", true) })
	s.wantText(readText(s.t, s.keyPair(s.big, "loyalty", "points-tls").key), "mine")
	s.on(s.big.node, "kubectl", "-n", "loyalty", "delete", "secret", "points-tls")
	s.awaitServing(s.kiosk)
	s.awaitServing(s.big)
	s.must("a till that trusts only the site's own CA", s.verifies(s.big, 443, "till.shop.example", siteCA))
	s.awaitHubVerdict(wire.CanTrade, "", "passes")

	broker := s.big.host("mosquitto.mqtt")
	_, err := s.big.node.Exec(s.t.Context(), "atoll", "kubectl", "-n", "shop", "exec", "daemonset/web", "--", "/usr/bin/openssl",
		"s_client", "-connect", broker+":8883", "-verify_hostname", broker, "-verify_return_error", "-CAfile", "/tls/ca.crt")
	s.must("from pod to pod", err)
}

func (s *certifiedChain) neitherPassesForTheOther() {
	for _, pair := range [][2]branch{{s.big, s.kiosk}, {s.kiosk, s.big}} {
		own, other := pair[0], pair[1]
		ownName, otherName := own.host("web.shop"), other.host("web.shop")
		s.must("another shop's name", failsWith(s.verifies(own, 8443, otherName, s.root), "hostname mismatch"))

		ca, subject := s.keyPair(own, "kube-system", "atoll-app-ca"), "/O="+own.name+"/CN=web.shop"
		for altName, host := range map[string]string{
			"DNS:" + otherName: otherName, "DNS:bank.example": "bank.example", "DNS:" + ownName + ",IP:127.0.0.1": ownName,
		} {
			at, stop := s.startNginx(s.signWith(ca, subject, altName), "")
			s.must("a server for "+altName, failsWith(s.verifies(branch{address: at.Addr()}, at.Port(), host, s.root), "subtree violation"))
			stop()
		}
		s.must("the clients of "+own.name, s.officeSees(map[keyPairFiles]string{
			s.keyPair(own, "shop", "web-tls"):       "CN=web.shop,O=" + own.name,
			s.keyPair(own, "loyalty", "points-tls"): "CN=points.loyalty,O=" + own.name,

			s.signWith(ca, subject, "DNS:"+ownName):                         "CN=web.shop,O=" + own.name, // the control for the next two
			s.signWith(ca, subject, "DNS:"+otherName):                       "",
			s.signWith(ca, "/O="+other.name+"/CN=web.shop", "DNS:"+ownName): "",
		}))
	}

	claim := ingressTo("claim", s.big.host("web.shop"))
	s.team.commit("The platform's name", map[string]string{"points/claim.yaml": claim})
	out, _ := s.team.try("push", "hub", "main")
	s.wantText(out, "must name a host of team loyalty", "rejected")
	s.team.git("reset", "-q", "--hard", "HEAD~")
	_, err := s.big.node.ExecInput(s.t.Context(), []byte(claim), "atoll", "kubectl", "-n", "loyalty", "--as", "atoll:team:loyalty", "create", "-f", "-")
	s.must("the platform's name with kubectl", failsWith(err, "must name a host of team loyalty"))
}

// renewWithoutUplink cannot move the nodes' clock, so it ages the certificates instead.
func (s *certifiedChain) renewWithoutUplink() {
	noError(s.t, s.site.CutWAN())
	s.teamPush()
	ca := s.keyPair(s.big, "kube-system", "atoll-app-ca")
	for name, port := range map[string]uint16{"web.shop": 8443, "mosquitto.mqtt": 8883} {
		service, namespace, _ := strings.Cut(name, ".")
		aged := s.signWith(ca, "/O="+s.big.name+"/CN="+name, "DNS:"+s.big.host(name))
		s.on(s.big.node, "kubectl", "-n", namespace, "patch", "secret", service+"-tls", "-p",
			fmt.Sprintf(`{"stringData": {"tls.crt": %q, "tls.key": %q}}`, readText(s.t, aged.chain), readText(s.t, aged.key)))
		var renewed keyPairFiles
		s.soon(name+" is renewed", func() error {
			renewed = s.keyPair(s.big, namespace, service+"-tls")
			_, err := s.runIn(nil, "openssl", "x509", "-in", renewed.chain, "-checkend", fmt.Sprint(360*24*3600))
			return err
		})
		s.refreshVolumes(s.big)
		leaf, _, _ := strings.Cut(readText(s.t, renewed.chain), "-----END")
		s.soon(name+" serves the renewed certificate", func() error {
			out, err := s.handshake(s.big, port, s.big.host(name), s.root)
			if err == nil && !strings.Contains(out, leaf) {
				err = errors.New("the old one is served")
			}
			return err
		})
	}
}

// rebootWithoutQuorum leaves the third server off.
func (s *certifiedChain) rebootWithoutQuorum() {
	s.kill(s.nodes...)
	s.start(s.nodes[0])
	s.soon("one server alone is trusted", func() error {
		return errors.Join(s.verifies(s.big, 8443, s.big.host("web.shop"), s.root), s.verifies(s.big, 443, s.big.host("till"), s.root))
	})
	if status := s.statusOf(s.nodes[0]); strings.Contains(status, "certificate") {
		s.t.Error("the server reports a problem with certificates")
	}
	s.start(s.nodes[1])
	noError(s.t, s.site.HealWAN())
	s.awaitShown(shopName, "Connected.*release "+s.release)
	s.soon("the broker is back", func() error { return s.verifies(s.big, 8883, s.big.host("mosquitto.mqtt"), s.root) })
}

// replacesCA checks that an operation revokes a site's old keys, and that clients need no new root.
func (s *certifiedChain) replacesCA(b branch, operation func()) {
	s.t.Helper()
	old, oldCA := s.keyPair(b, "shop", "web-tls"), s.keyPair(b, "kube-system", "atoll-app-ca")
	operation()
	s.awaitServing(b)
	if readText(s.t, oldCA.key) == readText(s.t, s.keyPair(b, "kube-system", "atoll-app-ca").key) {
		s.t.Error("the intermediate has its old key")
	}
	s.must("the old intermediate", failsWith(s.checkPublicCRL(oldCA), "certificate revoked"))
	s.must("head office", s.officeSees(map[keyPairFiles]string{old: "", s.keyPair(b, "shop", "web-tls"): "CN=web.shop,O=" + b.name}))
}

func (s *certifiedChain) checkPublicCRL(ca keyPairFiles) error {
	_, err := s.runIn(nil, "openssl", "verify", "-crl_check", "-CAfile", write(s.t, s.root+s.publicFile("/v1/app-ca/ca.crl")), ca.chain)
	return err
}

func (s *certifiedChain) rekeyShop() {
	s.replacesCA(s.big, func() {
		wait := s.startRekey(newPerson(s.hub, relay(s.t, s.hub), "bea", "admin", ""), "--without", s.nodes[2].Hostname(), "--reason", "stolen")
		s.teamPush()
		wait()
	})
}

func (s *certifiedChain) restoreKiosk() {
	s.replacesCA(s.kiosk, func() {
		s.backUpNow(s.kiosk.node)
		s.awaitShown(s.kiosk.name, `mqtt/data-mosquitto-0 .* ago`)
		s.burn(s.kiosk.node)
		s.install(s.tokenOf("restore", s.kiosk.name, "--servers", "1"), s.kiosk.node)
		s.start(s.kiosk.node)
		s.teamPush()
		s.recover("restore", s.kiosk.name)
	})
}

// restoreHub uses a backup that lacks the kiosk's newest intermediate.
func (s *certifiedChain) restoreHub() {
	s.replacesCA(s.kiosk, func() {
		file := filepath.Join(s.t.TempDir(), "hub.backup")
		s.hub.atoll("hub", "backup", "--data-dir", s.hub.dir, "--to", file)
		s.on(s.kiosk.node, "kubectl", "-n", "kube-system", "delete", "secret", "atoll-app-ca")
		s.keyPair(s.kiosk, "kube-system", "atoll-app-ca")
		s.hub.stop(syscall.SIGTERM)
		s.hub.dir = filepath.Join(s.t.TempDir(), "hub")
		s.hub.atoll("hub", "restore", "--from", file, "--data-dir", s.hub.dir)
		s.hub.start()
		if s.appRoot() != s.root {
			s.t.Error("the restored hub has another root")
		}
	})
}

func (s *certifiedChain) revokeKiosk() {
	ca := s.keyPair(s.kiosk, "kube-system", "atoll-app-ca")
	s.must("before the revocation", s.checkPublicCRL(ca))
	s.hub.atoll("fleet", "site", "revoke", "--reason", "stolen", "--yes", s.kiosk.name)
	s.soon("the CRL lists the kiosk", func() error { return failsWith(s.checkPublicCRL(ca), "certificate revoked") })
	s.must("head office", s.officeSees(map[keyPairFiles]string{
		s.keyPair(s.kiosk, "shop", "web-tls"): "", s.keyPair(s.big, "shop", "web-tls"): "CN=web.shop,O=" + s.big.name,
	}))
	s.must("a till with the CRLs", failsWith(s.verifies(s.kiosk, 8443, s.kiosk.host("web.shop"), s.root+s.allCRLs()), "CRL"))
	s.must("a till without them", s.verifies(s.kiosk, 8443, s.kiosk.host("web.shop"), s.root))
	s.awaitShown(s.kiosk.name, "Revoked")
}
