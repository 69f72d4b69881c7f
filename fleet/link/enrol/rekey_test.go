package enrol_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/atollhq/atoll/fleet/link/enrol"
	"github.com/atollhq/atoll/fleet/link/siterekey"
	"github.com/atollhq/atoll/internal/contract/rekey"
)

// cluster is the datastore and the servers of a site, or of a thief. Its rekey takes a step in each round.
type cluster struct {
	t       *testing.T
	hub     *hub
	token   string
	common  shared
	members map[uint64]string
	servers []*server // that run; the first leads
	status  rekey.Status
	rekeys  int
}

type server struct {
	*enrol.Rekeyer
	name, dir string
	key       tls.Certificate
	id        uint64
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, hub: startHub(t), token: rand.Text(), members: map[uint64]string{}}
	c.hub.token(t, enrol.TokenSpec{Site: "store-1", Text: enrol.FromSiteToken(c.token)})
	c.join("n1", "n2", "n3")
	return c
}

func (c *cluster) Plan(context.Context, []string) (rekey.Plan, error) { return c.status.Plan, nil }
func (c *cluster) Status(context.Context) (rekey.Status, error)       { return c.status, nil }

func (c *cluster) Start(_ context.Context, r rekey.Request) (rekey.Status, error) {
	if r.ID != c.status.ID {
		c.remove(r.Without...)
		c.status, c.rekeys = rekey.Status{ID: r.ID, Step: rekey.RestartServers}, c.rekeys+1
		for _, name := range c.members {
			c.status.Members = append(c.status.Members, rekey.Member{Name: name})
		}
	}
	return c.status, nil
}

func (c *cluster) remove(names ...string) {
	maps.DeleteFunc(c.members, func(_ uint64, name string) bool { return slices.Contains(names, name) })
}

func (c *cluster) join(names ...string) {
	for _, name := range names {
		key, err := newIdentity(c.t, c.hub).Signer()
		must(c.t, err)
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{}, &x509.Certificate{}, key.Public(), key)
		must(c.t, err)
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		must(c.t, err)
		sum := sha256.Sum256(public)
		s := &server{name: name, dir: c.t.TempDir(), key: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, id: binary.BigEndian.Uint64(sum[:])}
		c.servers, c.members[s.id] = append(c.servers, s), name
	}
	c.restart()
	c.run(1)
}

func (c *cluster) restart() {
	for _, s := range c.servers {
		leads := func() bool { return c.servers[0] == s }
		keeper, err := enrol.NewKeeper(enrol.KeeperConfig{
			Client: c.hub.client(), Token: enrol.FromSiteToken(c.token), Made: true, Node: s.name, File: filepath.Join(s.dir, "identity.json"),
			Shared: &c.common, Secret: []byte(c.token), Leading: leads, Rekey: c, Log: quiet,
		})
		must(c.t, err)
		s.Rekeyer = &enrol.Rekeyer{
			Keeper: keeper, NodeKey: s.key, Refused: func() bool { return leads() && !c.connects() },
			Members: func(context.Context) (map[uint64]string, error) { return maps.Clone(c.members), nil },
		}
	}
}

func (c *cluster) run(rounds int) {
	for range rounds {
		if c.status.Step == rekey.RestartServers {
			c.token, c.status.Step = rand.Text(), rekey.RestartPods
			c.restart()
		} else if c.status.Active() {
			c.status.Step = rekey.Done
		}
		for _, s := range c.servers {
			if err := s.Step(c.t.Context()); err != nil {
				c.t.Log(s.name, err)
			}
		}
	}
}

// steal returns the last server as a site of its own.
func (c *cluster) steal() *cluster {
	last := c.servers[len(c.servers)-1]
	c.servers = c.servers[:len(c.servers)-1]
	thief := &cluster{t: c.t, hub: c.hub, token: c.token, status: c.status, servers: []*server{last}, members: map[uint64]string{last.id: last.name}}
	thief.restart()
	return thief
}

func (c *cluster) identity() enrol.Identity {
	id, _ := c.servers[0].Keeper.Identity()
	return id
}

func (c *cluster) connects() bool {
	_, err := c.hub.authenticate(c.t, c.identity())
	return err == nil
}

func (c *cluster) order(code string, without ...string) error {
	o := siterekey.Order{ID: rand.Text(), By: "ann", Request: siterekey.Request{Without: without, Reason: "stolen", Code: code}}
	_, _, err := c.hub.OrderRekey(c.t.Context(), "store-1", o, nil)
	return err
}

func (c *cluster) revoke() {
	_, err := c.hub.Revoke(c.t.Context(), "store-1", "stolen", false)
	must(c.t, err)
}

func (c *cluster) rekeyLocally(without ...string) {
	_, err := c.Start(c.t.Context(), rekey.Request{ID: rand.Text(), Without: without})
	must(c.t, err)
	c.run(3)
}

func (c *cluster) code() string {
	_, code, _ := strings.Cut(fmt.Sprint(c.servers[0].Problem()), "the code ")
	return code
}

func (c *cluster) want(phase siterekey.Phase, connects bool, rekeys int) {
	c.t.Helper()
	known, err := c.hub.store.Site(c.t.Context(), "store-1")
	must(c.t, err)
	if st := known.Rekey.Clone().Status(); st.Phase != phase || c.connects() != connects || c.rekeys != rekeys {
		c.t.Fatalf("%q (%s), connects: %v, after %d rekeys; want %q, %v, %d", st.Phase, st.Text, c.connects(), c.rekeys, phase, connects, rekeys)
	}
}

// finish lets the thief move first, and wants the site to win.
func (c *cluster) finish(thief *cluster, rekeys int) {
	c.t.Helper()
	thief.run(4)
	c.run(6)
	thief.run(1)
	c.want(siterekey.Done, true, rekeys)
	known, err := c.hub.store.Site(c.t.Context(), "store-1")
	must(c.t, err)
	for _, s := range c.servers {
		id, _ := s.Keeper.Identity()
		seal, err := id.Recipient()
		must(c.t, errors.Join(err, s.Problem(), s.Keeper.Problem()))
		if old := thief.identity().Seal; seal != known.Seal || id.Seal == old || id.FormerSeals[0] != old {
			c.t.Errorf("%s lacks the new or the former sealing key", s.name)
		}
	}
	if waiting, err := c.hub.store.Waiting(c.t.Context()); err != nil || len(waiting) > 0 || thief.connects() {
		c.t.Errorf("the thief connects: %v; waiting: %v, %v", thief.connects(), waiting, err)
	}
}

func TestRekeyResumesAfterARestartInAnyRound(t *testing.T) {
	for round := range 5 {
		c := newCluster(t)
		thief := c.steal()
		must(t, c.order("", "n3"))
		c.want(siterekey.Ordered, false, 0)
		c.run(round)
		slices.Reverse(c.servers) // another leader
		c.restart()
		must(t, c.order("", "n3"))
		c.finish(thief, 1)
	}
}

func TestRekeyAfterALostAnswer(t *testing.T) {
	c := newCluster(t)
	thief := c.steal()
	c.rekeyLocally("n3")
	before := c.common.value
	must(t, c.order("", "n3"))
	c.run(2)
	c.common.value = before
	c.restart()
	c.finish(thief, 1)
}

func TestRekeyAfterRevocationRefusesTheOldCredentials(t *testing.T) {
	c := newCluster(t)
	thief, token := c.steal(), enrol.FromSiteToken(c.token)
	_, err := c.hub.enrol(t, thief.identity(), token, "") // must not erase the node keys
	must(t, err)
	thief.servers[0].name = "n1"
	thief.rekeyLocally()
	c.revoke()
	must(t, c.order("", "n3"))
	c.finish(thief, 1)

	_, renewal := c.hub.client().Renew(t.Context(), thief.identity())
	must(t, c.hub.store.ChangeSite(t.Context(), "store-1", func(s *enrol.Site) error { *s = enrol.Site{}; return nil })) // deleted
	_, oldKey := c.hub.enrol(t, thief.identity(), token, "")
	_, newKey := c.hub.enrol(t, newIdentity(t, c.hub), token, "")
	for i, err := range []error{renewal, oldKey, newKey} {
		if !errors.Is(err, enrol.ErrRefused) {
			t.Errorf("attempt %d: %v", i, err)
		}
	}
}

func TestInventedServersMakeTheRekeyNeedACode(t *testing.T) {
	for _, names := range [][]string{{"n1", "n2"}, {"n4"}} {
		c := newCluster(t)
		thief := c.steal()
		thief.join(names...)
		slices.Reverse(thief.servers)
		must(t, c.order("", "n3"))
		thief.run(4)
		thief.want(siterekey.NeedsCode, false, 1)
		must(t, c.order("aaaa-aaaa", "n3"))
		c.run(4)
		c.want(siterekey.NeedsCode, false, 1)
		must(t, c.order(c.code(), "n3"))
		c.finish(thief, 1)
	}
}

func TestAnUnnamedThiefCannotOutvoteTheSite(t *testing.T) {
	c := newCluster(t)
	thief := c.steal()
	must(t, c.order(""))
	thief.run(4)
	thief.want(siterekey.NeedsCode, false, 1)
	must(t, c.order("", "n3"))
	c.finish(thief, 1)
}

func TestNodeKeysFromAfterTheRevocationProveNothing(t *testing.T) {
	c := newCluster(t)
	thief := c.steal()
	must(t, c.hub.store.ChangeSite(t.Context(), "store-1", func(s *enrol.Site) error { s.Rekey = nil; return nil }))
	c.revoke()
	c.run(1)
	must(t, c.order("", "n3"))
	c.run(4)
	c.want(siterekey.NeedsCode, false, 1)
	must(t, c.order(c.code(), "n3"))
	c.finish(thief, 1)
}

func TestALocalRekeyIsConfirmedAndNotRepeated(t *testing.T) {
	c := newCluster(t)
	thief := c.steal()
	c.rekeyLocally("n3")
	c.want(siterekey.Unconfirmed, true, 1)
	must(t, c.order("", "n3"))
	c.finish(thief, 1)
}

func TestALocalRekeyFromBeforeTheTheftIsRepeated(t *testing.T) {
	c := newCluster(t)
	c.rekeyLocally()
	thief := c.steal()
	must(t, c.order("", "n3"))
	c.finish(thief, 2)
}

func TestAReplacedServerDoesNotBlockRekeys(t *testing.T) {
	c := newCluster(t)
	c.servers = c.servers[1:]
	c.remove("n1")
	for rekeys := 1; rekeys <= 2; rekeys++ {
		c.join("n4")
		thief := c.steal()
		must(t, c.order("", "n4"))
		c.finish(thief, rekeys)
	}
}

func TestARevocationWithdrawsTheOrder(t *testing.T) {
	c := newCluster(t)
	must(t, c.order(""))
	c.run(2)
	c.revoke()
	c.run(4)
	c.want(siterekey.Unconfirmed, false, 1)
}

func TestImpossibleOrdersLeaveTheSiteConnected(t *testing.T) {
	c := newCluster(t)
	for _, s := range c.servers {
		s.NoOrders = true
	}
	c.run(1)
	for want, without := range map[string][]string{"no node n9": {"n9"}, "no quorum": {"n2", "n3"}, "no server": {"n1", "n2", "n3"}, "hub-reach": {"n3"}} {
		if err := c.order("", without...); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("without %v: %v; want %q", without, err, want)
		}
	}
	c.want("", true, 0)
}

func TestACheckInNeedsTheNodeKey(t *testing.T) {
	c := newCluster(t)
	stolen := c.steal().servers[0]
	stolen.NodeKey.Certificate = c.servers[0].NodeKey.Certificate
	if err := stolen.Step(t.Context()); !errors.Is(err, enrol.ErrRefused) {
		t.Errorf("with another node's certificate: %v", err)
	}
}

func FuzzCheckIn(f *testing.F) {
	h := startHub(f)
	id, err := h.enrol(f, newIdentity(f, h), h.token(f, enrol.TokenSpec{Site: "store-1"}), "")
	must(f, err)
	seed, err := json.Marshal(siterekey.CheckIn{Node: "n1", Certificate: id.Certificate, NodeKey: id.Certificate})
	must(f, err)
	f.Add(seed)
	f.Add([]byte(`{"members":{"x":1}}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		body, err := json.Marshal(siterekey.Signed{CheckIn: data})
		must(t, err)
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, siterekey.Path, bytes.NewReader(body)))
		if w.Code != http.StatusBadRequest && w.Code != http.StatusForbidden {
			t.Errorf("an unsigned check-in gets %d", w.Code)
		}
	})
}
