package devices

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/loop"
)

// Each status is a write to the flash of every server, so the rates are bounded whatever the number of devices.
const (
	writesPerSecond = 4
	// Of those, one may be for values that have merely changed, and at most this often for one device.
	valuesEvery = 10 * time.Second
	// refreshEvery renews the times of values that do not change.
	refreshEvery = 5 * time.Minute
	// takeoverGrace lets a new leader read the devices before it calls their values bad.
	takeoverGrace = 2 * time.Second
)

// urgency orders the statuses that wait to be written.
type urgency int

const (
	trouble urgency = iota // the stored status looks better than the device is
	news
	routine
	current
)

// urgencyOf compares a twin with its stored status.
func urgencyOf(stored, live Status) urgency {
	sameHealth := maps.EqualFunc(stored.Reported, live.Reported, func(a, b Reading) bool {
		return a.Quality == b.Quality && a.Alarm == b.Alarm && a.OutsideSince.Equal(b.OutsideSince)
	})
	sameWrites := maps.EqualFunc(stored.Desired, live.Desired, func(a, b Write) bool {
		return a.Value == b.Value && a.State == b.State && a.Standing == b.Standing
	})
	for name := range live.Desired {
		sameWrites = sameWrites && stored.Reported[name].Value == live.Reported[name].Value
	}
	switch age := live.Time.Sub(stored.Time).Abs(); {
	case stored.State != live.State && live.State != OK:
		return trouble
	case stored.State != live.State || stored.Node != live.Node || stored.Alarm != live.Alarm || !sameHealth || !sameWrites:
		return news
	case age >= valuesEvery && (stored.Readings != live.Readings || stored.Problem != live.Problem),
		age >= refreshEvery && live.State != Silent:
		return routine
	}
	return current
}

// toPublish returns one second's writes: the most urgent, and among equals those that have waited longest.
func toPublish(twins []Twin, plans map[string]*plan) []Twin {
	type waiting struct {
		*Twin
		urgency urgency
		stored  time.Time
	}
	var queue []waiting
	for i, t := range twins {
		if p := plans[t.Name]; p != nil {
			if u := urgencyOf(p.status, t.Status); u != current {
				queue = append(queue, waiting{&twins[i], u, p.status.Time})
			}
		}
	}
	slices.SortStableFunc(queue, func(a, b waiting) int { return cmp.Or(cmp.Compare(a.urgency, b.urgency), a.stored.Compare(b.stored)) })
	var chosen []Twin
	for _, w := range queue[:min(len(queue), writesPerSecond)] {
		if chosen = append(chosen, *w.Twin); w.urgency == routine {
			break
		}
	}
	return chosen
}

// publish copies twins into the status while this server leads. active is signalled for as long as there are devices.
func (s *Service) publish(ctx context.Context, active <-chan struct{}) {
	following := time.Now() // when this server was last seen not to lead
	for loop.Wait(ctx, active) {
		second := time.After(time.Second)
		if s.cfg.Role() != Leader {
			following = time.Now()
		} else {
			s.publishOnce(ctx, time.Since(following) < takeoverGrace+time.Second)
		}
		loop.WaitUntil(ctx, nil, second)
	}
}

func (s *Service) publishOnce(ctx context.Context, takingOver bool) {
	twins, err := s.List(ctx)
	if err != nil {
		return
	}
	twins = slices.DeleteFunc(twins, func(t Twin) bool { return takingOver && t.State == Starting })
	s.mu.Lock()
	plans := s.plans
	s.mu.Unlock()
	for _, t := range toPublish(twins, plans) {
		p := plans[t.Name]
		if err := s.writeStatus(ctx, p.UID, t); err != nil {
			s.cfg.Log.Debug("a device's status is not written yet", "device", t.Name, "err", err)
		} else if t.State != p.status.State && t.State != Starting {
			s.cfg.Log.Info("device state changed", "device", t.Name, "state", t.State, "cause", t.Summary())
		}
	}
}

func (s *Service) writeStatus(ctx context.Context, uid types.UID, t Twin) error {
	type operation struct {
		Op    string `json:"op"`
		Path  string `json:"path"`
		Value any    `json:"value"`
	}
	patch, err := json.Marshal([]operation{{"test", "/metadata/uid", uid}, {"add", "/status", t.Status}})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, err = s.cfg.Statuses.Resource(resource("devices")).Patch(ctx, t.Name, types.JSONPatchType, patch, metav1.PatchOptions{FieldManager: "atoll-devices"}, "status")
	return err
}
