package site_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/internal/contract/rekey"
	"github.com/atollhq/atoll/pkg/formation/sitetoken"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

const rekeySecrets = `
apiVersion: v1
kind: Secret
metadata: {name: card}
stringData: {pin: "1234"}
---
apiVersion: v1
kind: Secret
type: kubernetes.io/service-account-token
metadata: {name: robot, annotations: {kubernetes.io/service-account.name: default}}
`

// One of three servers is lost. The other two and an agent get new keys, and lose power three times meanwhile.
func TestRekey(t *testing.T) {
	tier.Soak(t, 3*time.Minute)
	const minute = time.Minute
	s := newShop(t, 4, lab.Options{DiskMB: 4000, Images: archives(t)})
	all := s.site.Nodes()
	n1, n2, lost, agent := all[0], all[1], all[2], all[3]
	o, kept := &operator{shop: s, at: n1}, []*lab.Node{n1, n2, agent}
	token, err := sitetoken.Parse(s.token)
	must(t, err)
	must(t, agent.Configure(func(c *lab.Config) { c.Role, c.Args = "agent", []string{"--token", token.Agents().Full()} }))
	s.start(t, all...)
	s.awaitReady(t, 2*minute, all...)
	o.await(t, minute, "atoll kubectl get serviceaccount default -o name", "serviceaccount/default")
	o.apply(t, o.statefulSet("web", "replicated", o.prefer("n1")), fmt.Sprintf(tillService, "ClusterIP"), ingressFor("till", "till.test"), rekeySecrets)
	o.write(t, 2*minute, "web", "before")
	o.awaitHealthy(t, minute, "data-web-0")
	oldIngressCA := awaitIngressCA(t, n1, "")
	on(t, n1, "atoll", "snapshot", "save")
	old := o.credentialsOf(t, lost)
	old.want(t, n1, true)
	step := o.steps(t)

	step("what cannot work is refused", func(t *testing.T) {
		o.await(t, minute, "atoll site rekey --without n3 --yes", "n3 still runs")
		must(t, lost.Kill(t.Context()))
		o.await(t, minute, "atoll site rekey --yes", "n3 cannot take new keys", "--without n3")
		o.await(t, minute, "atoll site rekey --without n3", "n4 gets the new keys", "n3 is removed", "--yes")
	})
	step("the rekey resumes after each power cut", func(t *testing.T) {
		ended := make(chan error, 1)
		go func() {
			_, err := n1.Exec(t.Context(), "atoll", "site", "rekey", "--without", "n3", "--yes")
			ended <- err
		}()
		for _, at := range []rekey.Step{rekey.DistributeKeys, rekey.RestartServers, rekey.RestartPods} {
			t.Logf("power cut at step %s", awaitRekeyStep(t, n1, at))
			for _, n := range kept {
				must(t, n.Kill(t.Context()))
			}
			s.start(t, n1, n2)
			if at == rekey.DistributeKeys { // afterwards the agent stays off, and misses the servers' switch
				s.start(t, agent)
			}
		}
		t.Logf("the interrupted command: %v", <-ended)
		wantStatus(t, minute, n2, "a rekey is under way")
		s.start(t, agent)
		awaitRekeyStep(t, n1, rekey.Done)
		s.awaitReady(t, 2*minute, kept...)
	})
	step("the data is kept, and only the new credentials work", func(t *testing.T) {
		o.read(t, 2*minute, "web", "before")
		o.write(t, minute, "web", "after")
		o.await(t, minute, "atoll kubectl get secret card -o yaml", "MTIzNA==")
		fresh := o.credentialsOf(t, n2)
		o.awaitShell(t, minute, "web", "$b cat /var/run/secrets/kubernetes.io/serviceaccount/ca.crt", string(fresh.serverCA))
		for _, n := range []*lab.Node{n1, n2} {
			fresh.want(t, n, true)
			old.want(t, n, false)
		}
		awaitIngressCA(t, n1, oldIngressCA)
		awaitIngressCA(t, agent, oldIngressCA)
		wantSecretsEncryptedAnew(t, n1)
		wantSnapshotKeys(t, []*lab.Node{n1, n2}, old, fresh)
	})
	step("the old disk and token join nothing, and a replacement joins", func(t *testing.T) {
		s.start(t, lost)
		wantStatus(t, minute, lost, "nodes with another token")
		if members := s.members(t, n1); len(members) != 2 {
			t.Errorf("the members are %v", members)
		}
		must(t, lost.Blank(within(t, minute, "a new disk")))
		current := strings.TrimSpace(on(t, n1, "atoll", "token", "site"))
		must(t, lost.Configure(func(c *lab.Config) { c.Args = []string{"--token", current} }))
		s.start(t, lost)
		s.awaitVoters(t, 2*minute, n1, "n1", "n2", "n3")
		o.awaitHealthy(t, 2*minute, "data-web-0")
	})
	step("a second rekey runs without interruption", func(t *testing.T) {
		o.await(t, minute, "atoll site rekey", "n3 gets the new keys")
		before, replicator := o.credentialsOf(t, lost), replicatorKey(t, n1)
		out, err := lost.Exec(within(t, 3*minute, "the rekey"), "sh", "-c", "atoll site rekey --yes 2>&1")
		t.Log(out)
		must(t, err)
		o.read(t, 2*minute, "web", "before", "after")
		o.awaitHealthy(t, minute, "data-web-0")
		before.want(t, n1, false)
		if replicatorKey(t, n1) == replicator {
			t.Error("the replicator, which outlives atoll, has its old key")
		}
		s.awaitReady(t, minute, all...)
	})
}

// awaitRekeyStep returns the given step or a later one. A step may last only a second, so the socket is polled directly.
func awaitRekeyStep(t *testing.T, n *lab.Node, step rekey.Step) rekey.Step {
	t.Helper()
	order := []rekey.Step{
		rekey.RemoveNodes, rekey.DistributeKeys, rekey.RestartServers, rekey.PublishCAs, rekey.RestartPods,
		rekey.RestartAgents, rekey.EncryptSecrets, rekey.SaveSnapshot, rekey.Done,
	}
	socket := &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return n.Dial(ctx, "unix", "/run/atoll/status.sock")
	}}
	var status rekey.Status
	ctx := within(t, 2*time.Minute, "reaching step "+string(step))
	for ; ctx.Err() == nil; sleep(t, 100*time.Millisecond) {
		code, body, err := roundTrip(ctx, socket, http.MethodGet, "http://atoll/v1/rekey", nil)
		if err == nil && code == http.StatusOK && json.Unmarshal(body, &status) == nil && slices.Index(order, status.Step) >= slices.Index(order, step) {
			return status.Step
		}
	}
	t.Fatalf("%v; last seen: %+v", context.Cause(ctx), status)
	return ""
}

// awaitIngressCA downloads the CA as a till does, until that CA is a new one and verifies the app's certificate.
func awaitIngressCA(t *testing.T, n *lab.Node, old string) string {
	t.Helper()
	var ca []byte
	eventually(t, time.Minute, "the ingress CA of "+n.Name(), func(ctx context.Context) (err error) {
		roots, host := x509.NewCertPool(), n.Address().String()
		till := &http.Transport{DialContext: n.Dial, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "till.test"}}
		if _, ca, err = roundTrip(ctx, till, http.MethodGet, "http://"+host+"/.well-known/atoll/ca.crt", nil); err != nil {
			return err
		} else if string(ca) == old || !roots.AppendCertsFromPEM(ca) {
			return errors.New("the node serves the old CA, or none")
		}
		_, _, err = roundTrip(ctx, till, http.MethodGet, "https://"+host, nil)
		return err
	})
	return string(ca)
}
