package hub_test

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/link/proof"
)

// A site is a Node that shows what its boxes have and say of one another, and that nobody can change.
func TestSitesAsNodes(t *testing.T) {
	makeSite(t, "node-a", "n-south")
	makeSite(t, "node-b", "n-north")
	client := shared.kube.CoreV1().Nodes()
	watch, err := client.Watch(t.Context(), metav1.ListOptions{LabelSelector: "region=n-south"})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Stop()
	var made hubapi.MadeToken
	admin(t, http.MethodPost, "/v1/enrol-tokens", hubapi.NewToken{Site: "node-a"}, &made)
	// Otherwise the shop would answer an earlier test's release, at any time, with a report that replaces those below.
	shop := open(t, enrolShop(t, "", made.Text), func(s *shop) { s.manual = true })
	awaitPhase(t, "node-a", "Connected")
	since := time.Now().Add(-time.Hour).UTC()
	boxes := []wire.Node{
		{Name: "n1", Ready: true, Role: "server", Since: since, CPU: 4000, Memory: 8 << 30, UsedCPU: 400, UsedMemory: 2 << 30, Pods: 12},
		{Name: "n2", Ready: false, Role: "server", Since: since, CPU: 4000, Memory: 8 << 30},
		{Name: "n3", Ready: true, Role: "agent", Since: since, CPU: 2000, Memory: 4 << 30, UsedCPU: 200, UsedMemory: 1 << 30},
	}
	var received wire.Received
	eventually(t, "the report", func() string {
		if err := shop.ask(t.Context(), http.MethodPost, wire.PathReport, wire.Report{Epoch: 1, States: wire.StatesHash(nil), Nodes: boxes, Time: time.Now()}, &received); err != nil {
			return err.Error()
		}
		return ""
	})
	condition := func(n *corev1.Node, kind corev1.NodeConditionType) string {
		for _, c := range n.Status.Conditions {
			if c.Type == kind {
				return string(c.Status) + " " + c.Message
			}
		}
		return ""
	}
	eventually(t, "the node", func() string {
		n, err := client.Get(t.Context(), "node-a", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if cpu, memory := n.Status.Capacity.Cpu().String(), n.Status.Capacity.Memory().String(); cpu != "10" || memory != "20Gi" {
			return cpu + " " + memory
		}
		if got := condition(n, corev1.NodeReady); got != "True the site is connected to the hub: up through n1, which says 2 of 3 nodes ready: not n2" {
			return got
		}
		if got := condition(n, "BoxesReady"); got != "False 2 of 3 nodes are ready" {
			return got
		}
		return ""
	})
	code, body := call(t, shared.http, "", http.MethodGet, "/apis/metrics.k8s.io/v1beta1/nodes/node-a", nil)
	if code != http.StatusOK || !strings.Contains(body, `"usage":{"cpu":"600m","memory":"3Gi"}`) {
		t.Errorf("metrics: %d %s", code, body)
	}
	t.Run("the dashboard knows of the dead box", func(t *testing.T) {
		p := signIn(t, "n-dora", "atoll-fleet-viewer")
		eventually(t, "the site is short of a box", func() string {
			if _, body, _ := p.ask(http.MethodGet, "/ui/api/sites/node-a", nil); !strings.Contains(body, `"health":"short"`) {
				return body
			}
			return ""
		})
	})
	t.Run("apps, and the last word", func(t *testing.T) {
		later := time.Now().Truncate(time.Second).Add(time.Second) // than what was written down when it connected
		for want, pos := range map[string]wire.AppStatus{
			"True 1 of 1 apps are healthy":                {Name: "pos", State: wire.StateHealthy},
			"False 0 of 1 apps are healthy; pos: no room": {Name: "pos", State: wire.StateDegraded, Text: "no room"},
		} {
			eventually(t, want, func() string {
				report := wire.Report{Epoch: 1, All: true, Apps: []wire.AppStatus{pos}, Time: time.Now()}
				report.States = wire.StatesHash(report.Apps)
				if err := shop.ask(t.Context(), http.MethodPost, wire.PathReport, report, &received); err != nil {
					return err.Error()
				}
				n, err := client.Get(t.Context(), "node-a", metav1.GetOptions{})
				if err != nil {
					return err.Error()
				}
				if got, heard := condition(n, "AppsHealthy"), n.Status.Conditions[0].LastHeartbeatTime.Time; got != want || heard.Before(later) {
					return fmt.Sprintf("%q, heard of at %s", got, heard)
				}
				return ""
			})
		}
	})
	// The site is silent: what it said last stands.
	shop.close()
	eventually(t, "the node of a site that is away", func() string {
		n, err := client.Get(t.Context(), "node-a", metav1.GetOptions{})
		if err != nil {
			return err.Error()
		}
		if got := condition(n, corev1.NodeReady); got != "Unknown no node of the site reaches the hub; last known 2 of 3 nodes ready" {
			return got
		}
		if got, heard := condition(n, "AppsHealthy"), n.Status.Conditions[0].LastHeartbeatTime.Time; !strings.HasPrefix(got, "Unknown ") || time.Since(heard) > time.Minute {
			return fmt.Sprintf("%q, heard of at %s", got, heard)
		}
		return ""
	})
	code, body = call(t, shared.http, "", http.MethodGet, "/sites/node-a/k8s/api", nil)
	if code != http.StatusBadGateway || !strings.Contains(body, "then 2 of 3 nodes were ready") {
		t.Errorf("reach: %d %s", code, body)
	}
	t.Run("another box of the site says that the uplink is gone", func(t *testing.T) {
		cert, err := shop.id.TLS()
		if err != nil {
			t.Fatal(err)
		}
		trust, err := proof.Trust(shared.url, shop.id.Roots)
		if err != nil {
			t.Fatal(err)
		}
		stranger := &http.Client{Transport: &http.Transport{TLSClientConfig: trust.Clone()}}
		trust.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &cert, nil }
		box := &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}
		vouch := wire.Vouch{Node: "n3", Speaker: "n1", Since: since, Nodes: boxes}
		if status, body := call(t, stranger, "", http.MethodPost, wire.PathVouch, vouch); status != http.StatusUnauthorized {
			t.Errorf("a stranger: %d %s", status, body)
		}
		if status, body := call(t, box, "", http.MethodPost, wire.PathVouch, wire.Vouch{Node: "n1", Speaker: "n1"}); status != http.StatusBadRequest {
			t.Errorf("of itself: %d %s", status, body)
		}
		if status, body := call(t, box, "", http.MethodPost, wire.PathVouch, vouch); status != http.StatusNoContent {
			t.Errorf("a box: %d %s", status, body)
		}
		const want = "the uplink of n1, which speaks for the site, is gone; n3 reaches the hub and says that 2 of 3 nodes are ready"
		if got := status(t, "node-a")["uplink"]; got != want {
			t.Errorf("%v", got)
		}
	})
	t.Run("it is watched", func(t *testing.T) {
		for deadline := time.After(30 * time.Second); ; {
			select {
			case e := <-watch.ResultChan():
				n, ok := e.Object.(*corev1.Node)
				if !ok || n.Name != "node-a" {
					t.Fatalf("%s of %v", e.Type, e.Object)
				}
				if strings.HasPrefix(condition(n, corev1.NodeReady), "Unknown no node") {
					return
				}
			case <-deadline:
				t.Fatal("the change is not told")
			}
		}
	})
	t.Run("pages and selectors", func(t *testing.T) {
		var names []string
		o := metav1.ListOptions{Limit: 1, LabelSelector: "region in (n-south,n-north)"}
		for {
			list, err := client.List(t.Context(), o)
			if err != nil {
				t.Fatal(err)
			}
			for i := range list.Items {
				names = append(names, list.Items[i].Name)
			}
			if o.Continue = list.Continue; o.Continue == "" {
				break
			}
		}
		list, err := client.List(t.Context(), metav1.ListOptions{FieldSelector: "metadata.name=node-b"})
		if fmt.Sprint(names) != "[node-a node-b]" || err != nil || len(list.Items) != 1 {
			t.Errorf("%v; %v, %v", names, list, err)
		}
	})
	t.Run("grants bound it", func(t *testing.T) {
		vera := userToken(t, "n-vera", "viewer", "n-north")
		status, body := call(t, shared.nobody, vera.Token, http.MethodGet, "/api/v1/nodes", nil)
		var list corev1.NodeList
		if err := json.Unmarshal([]byte(body), &list); err != nil || status != http.StatusOK || len(list.Items) != 1 || list.Items[0].Name != "node-b" {
			t.Errorf("%d %s", status, body)
		}
	})
	t.Run("nobody changes it", func(t *testing.T) {
		if err := client.Delete(t.Context(), "node-a", metav1.DeleteOptions{}); err == nil || !strings.Contains(err.Error(), "picture of a whole site") {
			t.Error(err)
		}
		_, err := client.Patch(t.Context(), "node-a", "application/merge-patch+json", []byte(`{"spec":{"unschedulable":true}}`), metav1.PatchOptions{})
		if err == nil || !strings.Contains(err.Error(), "picture of a whole site") {
			t.Error(err)
		}
	})
}
