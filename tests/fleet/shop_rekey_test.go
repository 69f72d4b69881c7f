package fleet_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// The database's node is stolen, and its copy of the identity holds the site's channel when the rekey is ordered.
func TestShopRekey(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	admin, oldCA := newPerson(s.hub, relay(t, s.hub), "bea", "admin", ""), s.ingressCA()
	stolen := s.databaseNode(s.nodes[0])
	survivors := s.others(stolen)
	oldBackup := s.backUpNow(stolen)
	disk := s.copyDisk(stolen)
	disk.wantAccepted(true, survivors...)
	s.kill(stolen)
	if st := disk.connect().Status(); !st.Online {
		t.Errorf("the copy cannot connect before the rekey: %s", st.Error)
	}
	s.refuses("has no node n9", "rekey", "--without", "n9", "--reason", "typo", "--yes", shopName)
	s.awaitSelling()

	began := time.Now()
	said := s.startRekey(admin, "--without", stolen.Hostname(), "--reason", "stolen")()
	s.wantText(said, "Rekey: Done", "app db: Secret shop/db", "password", "new ingress CA", "is connected and trades")
	s.wantRekeyed(disk, survivors)
	s.logf("outages during the rekey: %v", s.sales.outages(began))

	admin.kubeconfig = write(t, admin.atoll("fleet", "kubeconfig", "--site", shopName))
	ca, err := base64.StdEncoding.DecodeString(admin.kubectl("-n", "atoll-ingress", "get", "secret", "site-ca", "-o", `jsonpath={.data.ca\.crt}`))
	noError(t, err)
	newCA := &tls.Config{RootCAs: x509.NewCertPool(), MinVersion: tls.VersionTLS12}
	newCA.RootCAs.AppendCertsFromPEM(ca)
	s.awaitTLS(s.vip, newCA)
	if _, err := s.fromLAN("https://"+s.vip.String()+"/healthz", oldCA); err == nil {
		t.Error("the old ingress CA still vouches for the till API")
	}

	s.start(stolen) // back on the LAN, with its site token and its node key
	secret := filepath.Join(s.work.dir, "apps", "till", "secret.yaml")
	noError(t, os.WriteFile(secret, []byte("apiVersion: v1\nkind: Secret\nmetadata: {name: bank, namespace: shop}\nstringData: {pin: after-the-theft}\n"), 0o600))
	s.hub.atoll("fleet", "secret", "encrypt", secret)
	s.release = s.pushTill("after-the-theft")
	s.awaitTrading(shopName)
	s.wantText(admin.kubectl("-n", "shop", "get", "secret", "bank", "-o", "go-template={{.data.pin | base64decode}}"), "after-the-theft")

	s.on(survivors[0], "backup", "verify", oldBackup)
	s.backUpNow(survivors[0])
	expectMatch(t, s.hub.atoll("fleet", "site", "backups", "repositories", shopName), `(\n[0-9a-f]{16} +[1-9].*){2}`) // one repository for each key
	s.statusOf(stolen)
	if members := s.on(survivors[0], "member", "list") + admin.kubectl("get", "nodes"); regexp.MustCompile(`(?m)^` + stolen.Hostname() + ` `).MatchString(members) {
		t.Errorf("the stolen node is back:\n%s", members)
	}
	s.awaitSelling()
	s.wantAllSales()
}

// The site is revoked first, the hub and the shop lose power during the rekey, and a backup from before it restores the shop.
func TestShopRekeyResumes(t *testing.T) {
	tier.Soak(t, 8*time.Minute)
	s := openShop(t, shopOptions{})
	admin, stolen := newPerson(s.hub, relay(t, s.hub), "bea", "admin", ""), s.nodes[2]
	survivors, backedUp := s.others(stolen), time.Now()
	s.backUpNow(stolen)
	s.awaitShown(shopName, `shop/data-db-0 +healthy .* ago`)
	disk := s.copyDisk(stolen)
	s.kill(stolen)
	s.hub.atoll("fleet", "site", "revoke", "--reason", "stolen", "--yes", shopName)

	wait := s.startRekey(admin, "--without", stolen.Hostname(), "--reason", "stolen")
	s.logf("%s", s.awaitShown(shopName, `Rekey: (Running|Done)`))
	s.kill(survivors...)
	s.hub.stop(syscall.SIGKILL)
	s.start(survivors...)
	s.hub.start()
	before := s.announcedTime(wait(), "--before")
	s.wantRekeyed(disk, survivors)

	s.backUpNow(survivors[0])
	s.awaitShown(shopName, `shop/data-db-0 .* ago`)
	s.kill(survivors...)
	noError(t, stolen.Blank(t.Context()))
	_, printed, _ := s.hub.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s", "--servers", "1", "--before", before.Format(time.RFC3339))
	s.installAsPrinted(printed, stolen)
	s.logf("%s", s.recover("restore", shopName))
	s.awaitSelling()
	s.logf("the restore lost %d sales after the old backup", s.wantSalesUntil(backedUp))
}

// A rekey that begins at the site needs the confirmation of a user of the hub.
func TestShopRekeyAtTheSite(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	admin, stolen := newPerson(s.hub, relay(t, s.hub), "bea", "admin", ""), s.nodes[2]
	s.backUpNow(stolen)
	survivors, disk := s.others(stolen), s.copyDisk(stolen)
	s.kill(stolen)
	s.awaitSelling()
	s.logf("%s", s.on(survivors[0], "site", "rekey", "--without", stolen.Hostname(), "--reason", "stolen", "--yes"))
	s.awaitShown(shopName, `Connected(.|\n)*Rekey: Unconfirmed`)
	var code []string
	eventually(t, time.Minute, "the code", func() error {
		if code = regexp.MustCompile(`--code (\S+)`).FindStringSubmatch(s.statusOf(survivors[0])); code == nil {
			return errors.New("the status has none")
		}
		return nil
	})
	siteToken := func() sitetoken.Token {
		token, err := sitetoken.Parse(s.on(survivors[0], "token", "site"))
		noError(t, err)
		return token.Original()
	}
	token := siteToken()
	s.startRekey(admin, "--without", stolen.Hostname(), "--reason", "stolen", "--code", code[1])()
	if siteToken() != token {
		t.Error("the confirmation has rekeyed the site again")
	}
	s.wantRekeyed(disk, survivors)
}

// startRekey runs the command in the background. wait returns what it has printed.
func (s *shop) startRekey(admin *person, flags ...string) (wait func() string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), 4*time.Minute)
	var out strings.Builder
	cmd := admin.command(ctx, append(append([]string{"fleet", "site", "rekey"}, flags...), "--yes", "--wait", shopName)...)
	cmd.Stdout, cmd.Stderr = &out, &out
	noError(s.t, cmd.Start())
	return func() string {
		defer cancel()
		err := cmd.Wait()
		s.logf("site rekey:\n%s", &out)
		noError(s.t, err)
		return out.String()
	}
}

// wantRekeyed checks that the copy of the disk is of no use, that no sale is lost, and that every status agrees.
func (s *shop) wantRekeyed(disk *diskCopy, survivors []*lab.Node) {
	s.t.Helper()
	if _, err := s.fromLAN(fmt.Sprintf("http://%s/healthz", s.vip), nil); err != nil {
		s.t.Errorf("the command has ended, and the till API does not answer: %v", err)
	}
	disk.wantAccepted(false, survivors...)
	if disk.connect().Status().Online {
		s.t.Error("the old identity opens the site's channel")
	}
	s.awaitSelling()
	s.wantAllSales()
	for _, n := range survivors {
		now := s.copyDisk(n)
		for name, content := range now.files {
			if content == disk.files[name] {
				s.t.Errorf("%s has the old %s", n.Hostname(), name)
			}
		}
		if now.identity.Seal == disk.identity.Seal {
			s.t.Errorf("%s has the old sealing key", n.Hostname())
		}
		if status := s.statusOf(n); strings.Contains(status, "revoked") || strings.Contains(status, "new identity") {
			s.t.Errorf("%s still reports a problem with the hub", n.Hostname())
		}
	}
	s.logf("%s", s.awaitShown(shopName, `Connected(.|\n)*Rekey: Done`))
	audit, err := os.ReadFile(filepath.Join(s.hub.dir, "audit-fleet.log"))
	noError(s.t, err)
	s.wantText(string(audit), `"site.node-key"`, `"site.rekey"`, `"site.rekey.accept"`, `"site.rekey.done"`)
}
