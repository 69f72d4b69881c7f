package fleet_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/atollhq/atoll/tests/lab/tier"
)

// TestShopOfOrdinarySoftware cuts the power of the node with the database, the cache and the broker. No client has a
// timeout of its own, so each recovers only if the site ends its connections.
func TestShopOfOrdinarySoftware(t *testing.T) {
	tier.Soak(t, 6*time.Minute, tier.Restaurant)
	r := openRestaurant(t, shopOptions{})
	for _, asLeader := range []bool{false, true} {
		victim := r.steadyFollower(r.leader())
		if asLeader {
			victim = r.leader()
		}
		r.arrange(victim, victim)
		r.awaitWhole()
		r.restartLAN()
		fault := time.Now()
		r.kill(victim)
		r.awaitSelling()

		// Not eventually, whose deadline grows with the load: MQTT's keepalive would end a dead connection after 90 s.
		err := tryFor(30*time.Second, func() error {
			if hung := r.hungCalls(r.others(victim)...); hung > 0 {
				return errors.Join(fmt.Errorf("%d calls hang", hung), r.unserved(fault, stockClients))
			}
			return r.unserved(fault, stockClients)
		})
		if err != nil {
			t.Fatalf("the till sells again after the death of %s (leader: %t), but:\n%v", victim.Hostname(), asLeader, err)
		}
		for _, name := range stockClients {
			at, _ := r.clients[name].resumed(fault, 0)
			r.logf("%s is served again after %.1f s", name, at.Sub(fault).Seconds())
		}
		r.wantAllSales()
		r.revive(victim)
	}
}

func TestSalesResume(t *testing.T) {
	tier.Full(t, time.Second)
	const step = 250 * time.Millisecond
	for name, c := range map[string]struct {
		outcomes string // of a sale in each step from the fault until now: sold, refused, or none
		want     time.Duration
		steady   bool
	}{
		"no harm":           {"ssssssssssssssss", 0, true},
		"refusals":          {"srrrssssssssssss", 4 * step, true},
		"a late refusal":    {"srrsssrsssssssss", 7 * step, true},
		"a silent gap":      {"s-----ssssssssss", 6 * step, true},
		"a short gap":       {"s--sssssssssssss", 0, true},
		"only just resumed": {"srrrrrrrrrrrrsss", 13 * step, false},
		"refused till now":  {"sssssssssssssssr", 0, false},
		"silent till now":   {"ssss------------", 0, false},
	} {
		fault := time.Now().Add(-time.Duration(len(c.outcomes)) * step)
		var l salesLog
		for i, outcome := range c.outcomes {
			at := fault.Add(time.Duration(i) * step)
			switch outcome {
			case 's':
				l.add(sale{began: at, ended: at})
			case 'r':
				l.add(sale{began: at, ended: at, err: errors.New("refused")})
			}
		}
		if at, steady := l.resumedBy(fault.Add(time.Duration(len(c.outcomes))*step), fault, 2*time.Second); at.Sub(fault) != c.want || steady != c.steady {
			t.Errorf("%s: resumed after %s, steady: %t", name, at.Sub(fault), steady)
		}
	}
}
