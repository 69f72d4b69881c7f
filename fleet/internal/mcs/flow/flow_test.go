package flow_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/atollhq/atoll/fleet/internal/mcs/flow"
)

func TestParseAddress(t *testing.T) {
	got, err := flow.ParseAddress("EU.Shop-7.db.shop.svc.clusterset.local.:5432")
	if want := (flow.Target{Site: "eu.shop-7", Namespace: "shop", Service: "db", Port: 5432}); got != want || err != nil {
		t.Errorf("%+v, %v", got, err)
	}
	for _, bad := range []string{
		"db.shop.svc.clusterset.local:5432", "a.db.shop.svc.clusterset.local", "a.db.shop.svc.clusterset.local:0",
		"a.db.shop.svc.cluster.local:80", "a/b.db.shop.svc.clusterset.local:80", "a.db.shop.svc.clusterset.local:65536",
	} {
		if _, err := flow.ParseAddress(bad); err == nil {
			t.Errorf("%s is accepted", bad)
		}
	}
}

func FuzzRoundTrips(f *testing.F) {
	for _, seed := range []string{flow.Prefix + "a.b/shop/db/80", "a.db.shop.svc.clusterset.local:80", "site:hq", "user:site%3Ahq"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, parse := range []func(string) (flow.Target, error){flow.ParsePath, flow.ParseAddress} {
			if target, err := parse(text); err == nil {
				byPath, _ := flow.ParsePath(target.Path())
				if byName, _ := flow.ParseAddress(target.String()); byPath != target || byName != target {
					t.Errorf("%+v became %+v and %+v", target, byPath, byName)
				}
			}
		}
		if caller, err := flow.ParseCaller(flow.Caller{User: text}.Header()); err == nil && caller != (flow.Caller{User: text}) {
			t.Errorf("user %q became %+v", text, caller)
		}
	})
}

func TestLedgerCountsWhatItDoesNotList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var lines []string
		l := flow.NewLedger(func(event string, _ flow.Caller, facts ...any) {
			mu.Lock()
			defer mu.Unlock()
			lines = append(lines, fmt.Sprint(event, facts[6:]))
		})
		caller, target := flow.Caller{Site: "hq"}, flow.Target{Site: "shop", Namespace: "n", Service: "db", Port: 1}
		for i := range 100 {
			l.Opened(caller, target, fmt.Sprint("s", i))
			l.Closed(caller, target, 1, 2)
			l.Refused(caller, target, "r", errors.New("no"))
		}
		time.Sleep(time.Hour)
		l.Opened(caller, target, "later")
		want := []string{
			"service.open[session s0]", "service.refused[session r why no]",
			"service.summary[opened 100 refused 100 bytesToService 100 bytesFromService 200]", "service.open[session later]",
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(lines, want) {
			t.Errorf("%q", lines)
		}
	})
}
