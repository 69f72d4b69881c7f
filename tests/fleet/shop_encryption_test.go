package fleet_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/tests/lab"
	"github.com/atollhq/atoll/tests/lab/tier"
)

// markerPod composes the markers of volumes and log at run time, so that the pod's spec does not hold them.
const markerPod = `{apiVersion: v1, kind: Secret, metadata: {name: marker}, stringData: {m: secret-%[1]s}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: marker}, data: {m: configmap-%[1]s}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: local}
spec: {storageClassName: local-path, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: replicated}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: marker, annotations: {m: annotation-%[1]s}}
spec:
  nodeSelector: {kubernetes.io/hostname: %[2]s}
  terminationGracePeriodSeconds: 1
  securityContext: {runAsUser: 0}
  containers:
    - name: marker
      image: %[3]s/shop/db:1
      env: [{name: SECRET, valueFrom: {secretKeyRef: {name: marker, key: m}}}, {name: ID, value: %[1]s}]
      command: [sh, -ec, 'for d in local replicated empty tmp; do echo $d-$ID >/$d/m; sync /$d/m; done; echo log-$ID; sleep 3600']
      volumeMounts: [{name: local, mountPath: /local}, {name: replicated, mountPath: /replicated}, {name: empty, mountPath: /empty}]
  volumes:
    - {name: local, persistentVolumeClaim: {claimName: local}}
    - {name: replicated, persistentVolumeClaim: {claimName: replicated}}
    - {name: empty, emptyDir: {}}
`

// plantMarkers returns the names of all markers, and of those that a thief could read from the node's disk.
func (s *shop) plantMarkers(n *lab.Node) (all, readable []string) {
	id := "X" + rand.Text()
	kubectl := func(verb string) {
		_, err := n.ExecInput(s.t.Context(), fmt.Appendf(nil, markerPod, id, n.Hostname(), s.hub.address), "atoll", "kubectl", verb, "-f", "-")
		noError(s.t, err)
	}
	kubectl("create")
	awaitNodeOutput(s.t, n, "atoll kubectl logs marker", "log-"+id)
	markers := map[string]string{}
	for _, name := range []string{"secret", "configmap", "annotation", "local", "replicated", "empty", "tmp", "log"} {
		markers[name] = name + "-" + id
	}
	for _, path := range []string{"/etc/atoll/kubeconfig.yaml", "/var/lib/atoll/server/site-token", "/var/lib/atoll/server/tls/server-ca.key"} {
		text, err := n.ReadFile(path)
		noError(s.t, err)
		markers[path] = strings.TrimSpace(string(text[max(0, len(text)-1000):]))
	}
	readable = readableOnDisk(s.t, n, markers)
	kubectl("delete")
	s.logf("the raw disk of %s shows %q", n.Name(), readable)
	return slices.Sorted(maps.Keys(markers)), readable
}

// TestShopEncryption converts a selling shop to mode tpm, one node at a time.
func TestShopEncryption(t *testing.T) {
	tier.Soak(t, 10*time.Minute, tier.TPM)
	s := openShop(t, shopOptions{})
	first := s.nodes[0]
	if all, readable := s.plantMarkers(first); !slices.Equal(all, readable) {
		t.Errorf("an unencrypted disk shows only %q of %q", readable, all)
	}
	began := time.Now()
	for i, n := range s.nodes {
		s.on(n, "kubectl", "drain", n.Hostname(), "--ignore-daemonsets", "--delete-emptydir-data")
		noError(t, n.Encrypt("tpm"))
		s.replace(n)
		awaitNodeOutput(t, n, diskModes, fmt.Sprintf(`^(tpm ?){%d}$`, i+1))
		s.on(n, "kubectl", "uncordon", n.Hostname())
		s.awaitWhole()
		s.awaitSelling()
	}
	s.logf("the conversion interrupted sales for %v", s.sales.outages(began))
	if _, readable := s.plantMarkers(first); len(readable) > 0 {
		t.Errorf("an encrypted disk shows %q", readable)
	}

	second := s.databaseNode(first) // will stay locked, so the database has to move
	first = s.others(second)[0]
	s.kill(s.nodes...)
	noError(t, s.site.CutWAN())
	s.start(first)
	awaitUnlocked(t, first, "the TPM")
	awaitNodeOutput(t, first, "atoll kubectl -n shop get statefulset --request-timeout 3s", `db +\d/1`)

	noError(t, second.ReplaceTPM(t.Context()))
	noError(t, s.site.HealWAN())
	s.start(s.others(first)...)
	awaitNodeOutput(t, second, "atoll status", `(?s)NOT OK.*locked.*another TPM.*atoll disk unlock`)
	for _, n := range []*lab.Node{second, first} {
		awaitNodeOutput(t, n, "wget -qO- http://127.0.0.1:6443/ | grep locked", "Its disk is locked")
	}
	s.awaitNodesAtHub("the locked node", func(n api.SiteNode) bool { return n.Encryption == "tpm" && n.Locked == (n.Name == second.Hostname()) })
	s.awaitSelling()
	key, err := os.ReadFile(s.lab.OwnerKey())
	noError(t, err)
	_, err = second.ExecInput(t.Context(), key, "atoll", "disk", "unlock", "--identity", "-")
	noError(t, err)
	s.awaitWhole()
	s.awaitSelling()
	s.wantAllSales()
	s.kill(second)
	s.start(second)
	awaitUnlocked(t, second, "the TPM")
}

func (s *shop) awaitNodesAtHub(what string, good func(api.SiteNode) bool) {
	s.t.Helper()
	eventually(s.t, 2*time.Minute, what+" at the hub", func() error {
		site, err := s.atHub()
		if nodes := site.Status.Nodes; err == nil && (len(nodes) == 0 || slices.ContainsFunc(nodes, func(n api.SiteNode) bool { return !good(n) })) {
			return fmt.Errorf("the nodes are %+v", nodes)
		}
		return err
	})
}

// TestShopUnlockedByPeers shows who gives a share in mode peers, and who gets none.
func TestShopUnlockedByPeers(t *testing.T) {
	tier.Soak(t, 8*time.Minute, tier.TPM)
	s := openShop(t, shopOptions{encrypt: "peers"})
	first, second, third := s.nodes[0], s.nodes[1], s.nodes[2]
	s.awaitNodesAtHub("mode peers", func(n api.SiteNode) bool { return n.Encryption == "peers" && n.Ready })

	s.kill(s.nodes...)
	noError(t, s.site.CutWAN())
	s.start(first)
	awaitNodeOutput(t, first, "atoll status", "locked: no share came from n2 and n3, or from the hub")
	noError(t, s.site.HealWAN())
	awaitUnlocked(t, first, "the TPM and the hub")

	s.kill(first)
	noError(t, s.site.CutWAN())
	s.start(s.nodes...)
	for _, n := range s.nodes {
		awaitUnlocked(t, n, `the TPM and node n\d`)
	}
	s.awaitSelling()
	s.awaitWhole()

	noError(t, s.site.HealWAN())
	s.kill(third)
	awaitNodeOutput(t, first, "atoll member remove --yes n3 && echo gone", "gone")
	s.awaitNodesAtHub("no n3", func(n api.SiteNode) bool { return n.Name != "n3" })
	for _, n := range []*lab.Node{first, second} {
		awaitNodeOutput(t, n, `grep -c '"n3"' /var/lib/atoll.vault/keys.json`, "^0")
	}
	s.start(third)
	awaitNodeOutput(t, third, "atoll status", "no share came from n1 and n2, or from the hub .this node does not belong")
	s.awaitSelling()
	s.wantAllSales()
	awaitNodeOutput(t, third, "atoll status", "this node is locked")
	if trail, err := os.ReadFile(filepath.Join(s.hub.dir, "audit-fleet.log")); !strings.Contains(string(trail), "site.unlock") {
		t.Errorf("the hub's audit log lacks the unlocking: %v\n%s", err, trail)
	}
}
