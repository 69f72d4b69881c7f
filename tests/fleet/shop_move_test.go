package fleet_test

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// A selling shop moves to an independent hub, stays there, and is restored there from a backup of the old hub's time.
func TestShopMovesToAnotherHub(t *testing.T) {
	tier.Soak(t, 6*time.Minute)
	s := openShop(t, shopOptions{plainDisks: true})
	old, oldWork := s.hub, s.work
	backedUp := time.Now()
	s.on(s.nodes[0], "backup", "now")
	host, _, err := net.SplitHostPort(old.address)
	noError(t, err)
	next := newHub(t, net.JoinHostPort(host, "8443"))
	next.in = old.in
	next.start()
	move := []string{"move", shopName, "--to", next.kubeconfig(), "--timeout", "40s"}
	s.refuses("no approved release", move...)
	work, release := s.copyRepositoryTo(next)
	eventually(t, time.Minute, "a refusal that names only the app whose secret was encrypted again", func() error {
		_, err := old.ask(append([]string{"fleet", "site"}, move...)...)
		if err == nil || !strings.Contains(err.Error(), "app db would be changed") || strings.Count(err.Error(), "would be") > 1 {
			return errors.Join(errors.New("another answer"), err)
		}
		return nil
	})

	movedAt, containers := time.Now(), s.containers()
	s.withoutRefusal("the move", func() {
		eventually(t, 2*time.Minute, "the move", func() error {
			out, progress, err := old.try(append(append([]string{"fleet", "site"}, move...), "--allow-change", "db")...)
			s.logf("%s%s", progress, out)
			return err
		})
		s.hub, s.work, s.release = next, work, release
		s.awaitTrading(shopName)
		s.logf("%s", s.awaitShown(shopName, `shop/data-db-0 +healthy .* ago`))
		s.awaitShown(shopName, `Verdict: can trade`)
		s.logf("%s", s.on(s.nodes[0], "backup", "verify"))
	})
	if now := s.containers(); now != containers {
		t.Errorf("the containers were\n%s\nand are\n%s", containers, now)
	}

	// The servers still have the old hub in their flags.
	s.kill(s.nodes...)
	s.start(s.nodes...)
	for w, name := range map[*worktree]string{oldWork: "from-the-old-hub", work: "from-the-new-hub"} {
		w.commit("A notice", map[string]string{
			"apps/notice/app.yaml":    "{}\n",
			"apps/notice/notice.yaml": "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: " + name + "}\n",
		})
	}
	oldWork.push()
	s.release = work.push()
	s.awaitShown(shopName, `notice +healthy`)
	s.awaitSelling()
	notices := s.on(s.nodes[0], "kubectl", "-n", "shop", "get", "configmaps", "-o", "name")
	s.logf("after the power cut and both pushes:\n%s", notices)
	if strings.Contains(notices, "from-the-old-hub") || !strings.Contains(notices, "from-the-new-hub") {
		t.Error("the wrong hub's push has arrived")
	}
	for _, n := range s.nodes {
		eventually(t, 2*time.Minute, n.Hostname()+" following the new hub", func() error {
			_, err := n.Exec(t.Context(), "grep", "-q", `"hub":"`+next.url()+`"`, "/var/lib/atoll/server/hub/identity.json")
			return err
		})
	}
	s.wantAllSales()
	for _, list := range [][]string{{"kubectl", "get", "sites", "-o", "name"}, {"fleet", "alerts"}} {
		if out := old.atoll(list...); strings.Contains(out, shopName) {
			t.Errorf("%v at the old hub: %s", list, out)
		}
	}
	for h, event := range map[*hubProcess]string{old: "site.move.finish", next: "site.move.accept"} {
		log, err := os.ReadFile(filepath.Join(h.dir, "audit-fleet.log"))
		if err != nil || !strings.Contains(string(log), event) {
			t.Errorf("the audit log of %s lacks %s: %v", h.url(), event, err)
		}
	}

	s.logf("the shop burns down, and the old hub is switched off")
	s.kill(s.nodes...)
	old.stop(syscall.SIGKILL)
	for _, n := range s.nodes {
		noError(t, n.Blank(t.Context()))
	}
	before := movedAt.UTC().Format(time.RFC3339)
	_, printed, _ := next.try("fleet", "site", "restore", shopName, "--key", s.key, "--timeout", "1s", "--before", before) // ends with its timeout
	s.installAsPrinted(printed, s.nodes...)
	expectMatch(t, s.recover("restore", shopName), `The site can trade`)
	s.awaitSelling()
	lost := s.wantSalesUntil(backedUp)
	if s.logf("the restore lost the %d sales since the backup", lost); lost == 0 {
		t.Error("the restored backup is not from before the move")
	}
}

// copyRepositoryTo releases the shop at another hub, which caches the first hub's images and has its own key for secrets.
func (s *shop) copyRepositoryTo(next *hubProcess) (work *worktree, release string) {
	s.t.Helper()
	token := s.hub.atoll("fleet", "user", "create", "next-hub")
	s.hub.kubectl("create", "clusterrolebinding", "next-hub", "--clusterrole", "atoll-fleet-viewer", "--user", "next-hub")
	next.kubectl("-n", "atoll-fleet", "create", "secret", "generic", "old-hub", "--type", "fleet.atoll.dev/host",
		"--from-literal=host="+s.hub.address, "--from-literal=images=true", "--from-literal=username=next-hub",
		"--from-file=password="+write(s.t, token), "--from-file=ca.crt="+s.hub.caFile())
	work = newWorktree(next, "ann")
	work.git("pull", "-q", s.work.dir, "main")
	secret := filepath.Join(work.dir, "apps", "db", "secret.yaml")
	manifest := "apiVersion: v1\nkind: Secret\nmetadata: {name: db, namespace: shop}\nstringData: {password: " + terminalPIN + "}\n"
	noError(s.t, os.WriteFile(secret, []byte(manifest), 0o600))
	next.atoll("fleet", "secret", "encrypt", secret)
	work.commit("Encrypt the password to this hub", nil)
	return work, work.push()
}

// containers lists the IDs of the shop's containers, which change with any restart.
func (s *shop) containers() string {
	s.t.Helper()
	return s.on(s.nodes[0], "kubectl", "get", "pods", "-A", "-o",
		`jsonpath={range .items[*]}{.metadata.name} {.status.containerStatuses[*].containerID}{"\n"}{end}`)
}
