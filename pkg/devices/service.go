package devices

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gosnmp/gosnmp"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"

	"github.com/atollhq/atoll/internal/contract/device"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/internal/loop"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/devices/modbus"
)

const (
	reconcileEvery = time.Second
	// leaderlessAfter outlasts an election, after which the new leader reads the devices.
	leaderlessAfter = 5 * time.Second
	// confirmWithin is below the time for which a new leader waits, so the old one has sent its last write by then.
	confirmWithin = time.Second
)

// Role is a node's part in driving the network devices.
type Role int

// The roles.
const (
	Follower   Role = iota // another server leads, or this node is an agent
	Leaderless             // no server is known to lead
	Leader
)

// Config is what a Service needs. The fields from Confirm on are used only by servers.
type Config struct {
	Node string
	// Objects reads Devices and DeviceModels.
	Objects dynamic.Interface
	Role    func() Role
	Log     *slog.Logger

	// Confirm returns nil if this server still led after the call was made.
	Confirm func(context.Context) error
	// Statuses writes the status of Devices.
	Statuses dynamic.Interface
	// Secret reads a Secret in kube-system.
	Secret func(ctx context.Context, name string) (map[string][]byte, error)
	Broker func() settings.Broker
	// Others returns the Local twins of the other nodes that answer soon.
	Others func(context.Context) []Twin
}

// Service drives the devices that are assigned to one node. It is a run.Component.
type Service struct {
	cfg       Config
	newDriver func(*plan) driver

	// These belong to Run.
	started         time.Time
	links           map[string]*link     // by endpoint
	sharedUntil     map[string]time.Time // by device: when another driver may last have sent a command
	leaderlessSince time.Time
	reading         bool // the network devices

	mu      sync.Mutex
	loaded  func() bool      // called under mu
	plans   map[string]*plan // of all devices; replaced, never changed
	twins   map[string]*twin // of those that this node drives
	running sync.WaitGroup
}

// New returns a service that does nothing until it runs.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, newDriver: cfg.driverFor, loaded: func() bool { return false },
		links: map[string]*link{}, sharedUntil: map[string]time.Time{}, twins: map[string]*twin{},
	}
}

// Name implements run.Component.
func (s *Service) Name() string { return "devices" }

// Run implements run.Component.
func (s *Service) Run(ctx context.Context, ready func()) error {
	s.started = time.Now() // an earlier run may have sent commands
	clear(s.sharedUntil)
	ready()
	defer s.running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer s.reconcile(ctx, nil, nil)
	defer s.setLoaded(func() bool { return false }) // first, or the hub could hear that the site has no devices
	changed := make(chan struct{}, 1)
	wake := func() { loop.Wake(changed) }
	devices, synced := follow(ctx, &s.running, s.cfg.Objects.Resource(resource("devices")), wake)
	s.setLoaded(func() bool { return synced() && (len(s.plans) > 0 || len(devices.ListKeys()) == 0) })
	if !loop.Wait(ctx, changed) { // the first Device
		return nil
	}
	models, modelsSynced := follow(ctx, &s.running, s.cfg.Objects.Resource(resource("devicemodels")), wake)
	if !cache.WaitForCacheSync(ctx.Done(), synced, modelsSynced) {
		return nil
	}
	active := make(chan struct{}, 1)
	s.running.Go(func() { s.publish(ctx, active) })
	for {
		all := objectsIn(devices)
		s.reconcile(ctx, all, objectsIn(models))
		var again <-chan time.Time
		if len(all) > 0 { // leadership and serial ports send no events
			again = time.After(reconcileEvery)
			loop.Wake(active)
		}
		if !retry.Sleep(ctx, reconcileEvery/5) || !loop.WaitUntil(ctx, changed, again) { // the pause gathers events
			return nil
		}
	}
}

func (s *Service) setLoaded(loaded func() bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loaded = loaded
}

// readsNetwork keeps a leader that loses its quorum reading, and has the other servers join in if no leader follows.
func (s *Service) readsNetwork(now time.Time) bool {
	role := s.cfg.Role()
	if role != Leaderless || s.leaderlessSince.IsZero() {
		s.leaderlessSince = now
	}
	s.reading = role == Leader || (role == Leaderless && (s.reading || now.Sub(s.leaderlessSince) >= leaderlessAfter))
	return s.reading
}

func (s *Service) reconcile(ctx context.Context, devices, models []*object) {
	now := time.Now()
	plans, network := s.replan(devices, models), s.readsNetwork(now)
	mine, leads := map[string]bool{}, s.cfg.Role() == Leader
	maps.DeleteFunc(s.sharedUntil, func(name string, _ time.Time) bool { return plans[name] == nil })
	for name, p := range plans {
		mine[name] = p.invalid == "" && ((p.serial() == nil && network) || (p.serial() != nil && s.hasPort(p)))
		if p.invalid == "" && (!mine[name] || (p.serial() == nil && !leads)) {
			s.sharedUntil[name] = p.afterCommands(now)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.plans = plans
	earlier := map[string]Status{}
	for name, t := range s.twins {
		old := t.current()
		p := plans[name]
		if mine[name] && (p == old || sameDevice(old, p)) {
			continue
		}
		if t.retire(); mine[name] && p.UID == old.UID {
			earlier[name] = t.view("", now).Status
		} else if p != nil && p.UID == old.UID { // the stored status may lack what this twin has sent
			s.sharedUntil[name] = old.afterCommands(now)
		}
		delete(s.twins, name)
		if l := s.links[old.endpoint()]; l.remove(t) {
			l.stop()
			delete(s.links, old.endpoint())
		}
	}
	for name, p := range plans {
		shared := cmp.Or(s.sharedUntil[name], s.started)
		switch t := s.twins[name]; {
		case !mine[name]:
			continue
		case t == nil:
			from, known := earlier[name]
			if !known {
				from = p.status
			}
			l := s.linkFor(ctx, p)
			t = newTwin(p, from, now)
			s.twins[name], t.line, t.sharedUntil = t, &l.activity, shared
			l.schedule(t)
		case t.current() != p && t.follow(p):
			s.linkFor(ctx, p).schedule(t)
		}
		s.twins[name].expire(shared, now)
	}
}

// sameDevice reports whether the readings for one plan hold for another.
func sameDevice(a, b *plan) bool {
	x, y := a.spec, b.spec
	x.Desired, x.Limits, y.Desired, y.Limits = nil, nil, nil, nil
	return a.UID == b.UID && reflect.DeepEqual(x, y)
}

// replan reuses the plans of unchanged objects. Beyond the site's limit the newest devices are left out, and so is the
// newer of two that set one register.
func (s *Service) replan(devices, models []*object) map[string]*plan {
	byName := map[string]*object{}
	for _, m := range models {
		byName[m.Name] = m
	}
	slices.SortFunc(devices, func(a, b *object) int {
		return cmp.Or(a.CreationTimestamp.Compare(b.CreationTimestamp.Time), strings.Compare(a.Name, b.Name))
	})
	plans, series := make(map[string]*plan, len(devices)), 0
	setters := map[target]string{}
	for _, o := range devices {
		p, model := s.plans[o.Name], byName[o.spec.Model] // only this goroutine writes s.plans
		if p == nil || p.object != o || p.modelObject != model || p.invalid != "" {
			p = newPlan(o, model)
		}
		if rival := p.claim(setters); rival != "" {
			p = &plan{object: o, invalid: "device " + rival + " sets the same register; correct the address or the unit, or remove one desired value"}
		}
		if series += device.Series(p.properties); series > device.MaxSeries {
			p = &plan{object: o, invalid: fmt.Sprintf("the site's devices have more than %d properties, counting two more for each device; remove some", device.MaxSeries)}
		}
		plans[o.Name] = p
	}
	return plans
}

func (s *Service) hasPort(p *plan) bool {
	if node := p.serial().Node; node != "" {
		return node == s.cfg.Node
	}
	_, err := os.Stat(p.serial().Port)
	return err == nil
}

func (s *Service) linkFor(ctx context.Context, p *plan) *link {
	if l := s.links[p.endpoint()]; l != nil {
		return l
	}
	l := &link{driver: s.newDriver(p), mayWrite: s.leads, log: s.cfg.Log, wake: make(chan struct{}, 1), due: map[*twin]time.Time{}}
	if p.serial() != nil {
		l.mayWrite = func(context.Context) error { return nil } // the cable decides
	}
	ctx, l.stop = context.WithCancel(ctx)
	s.links[p.endpoint()] = l
	s.running.Go(func() { l.run(ctx) })
	return l
}

func (c Config) driverFor(p *plan) driver {
	switch {
	case p.spec.SNMP != nil:
		return &snmpDriver{secret: c.Secret, connect: (*gosnmp.GoSNMP).Connect}
	case p.spec.MQTT != nil:
		return &mqttDriver{broker: c.Broker, latest: map[string]map[string]sample{}}
	}
	return newModbusDriver(modbus.Open)
}

// leads is asked before each write, because a leader that is cut off learns only later that it was replaced.
func (s *Service) leads(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, confirmWithin)
	defer cancel()
	if s.cfg.Role() != Leader {
		return errNotLeader
	}
	if err := s.cfg.Confirm(ctx); err != nil || s.cfg.Role() != Leader {
		return cmp.Or(err, errNotLeader)
	}
	return nil
}
