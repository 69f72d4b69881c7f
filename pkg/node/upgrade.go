package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/atollhq/atoll/pkg/formation"
	"github.com/atollhq/atoll/pkg/node/internal/health"
	"github.com/atollhq/atoll/pkg/run"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/rolling"
)

// ownProgram is the program that runs, whatever its file has become.
const ownProgram = "/proc/self/exe"

const (
	// The old program has to be back before the site gives up on a node without a kubelet, and moves the pods that still run there: three minutes.
	healthyWithin = 2 * time.Minute                // a new program has so long to show that it works
	guardWithin   = healthyWithin + 15*time.Second // after that it hangs, for it has not said that it does not

	healthyLook  = time.Second
	healthyLooks = 5 // in a row
	recordAgain  = time.Minute
	uploadWithin = 20 * time.Minute
	othersWithin = 20 * time.Second
)

// errLater says that an upgrade has to wait for something that passes.
var errLater = errors.New("not now")

// neighbours is how a server reaches the others of its site.
type neighbours interface {
	Fingerprint() string
	Client() *http.Client
	Transfers() *http.Client // waits as long as a slow disk takes
}

// upgrades lets this node be upgraded.
type upgrades struct {
	slot  upgrade.Slot
	shelf rolling.Shelf
	ails  func() string // why this node does not do its work; empty when it does
	disk  func() string // why it cannot do so before a person has looked after its disk; empty when that is well
	// servers are those of the site; nil where no others are needed, such as on an agent. box is nil there too, and before it is known.
	servers func(context.Context) ([]status.Server, error)
	box     neighbours

	work sync.Mutex // held while a program is staged, and from the begin of an upgrade until the process ends

	mu      sync.Mutex
	staged  upgrade.Program
	lost    string // SHA-256 of the program of before, when it is not kept any more
	busy    bool
	forgot  error         // why the record of the last upgrade is of no use, if it is
	restart chan struct{} // closed when the program was replaced
	once    sync.Once
	own     *http.ServeMux
}

func newUpgrades(dataDir string, ails func() string) (*upgrades, error) {
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find the file of this binary: %w", err)
	}
	u := &upgrades{
		slot: upgrade.Slot{
			Dir: filepath.Join(dataDir, "upgrade"), Exe: upgrade.ExeOf(exe), Running: ownProgram, // the file may be another one by now
			Own: sync.OnceValues(func() (string, error) { return upgrade.Sum(ownProgram) }),
		},
		ails: ails, disk: func() string { return health.FirstFailure(DiskProblems(dataDir)) }, restart: make(chan struct{}), own: http.NewServeMux(),
	}
	u.shelf = rolling.Shelf{Dir: filepath.Join(u.slot.Dir, "programs"), Room: u.slot.Room}
	for pattern, handler := range u.routes() {
		u.own.Handle(pattern, handler)
	}
	return u, nil
}

// starting is called before the node makes anything. trying says that this program is new, and has to show that it works. When another one is on
// trial, the process goes on as that one, and starting does not return.
func (u *upgrades) starting(ctx context.Context, log *slog.Logger) (trying bool, err error) {
	what, err := u.slot.Starting()
	if errors.Is(err, upgrade.ErrRecord) {
		log.Warn("going on with this version", "err", err)
		u.forgot, err = err, nil
	}
	if err != nil || what != upgrade.Become {
		return what == upgrade.Trial, err
	}
	if r, err := u.slot.Read(); err == nil {
		log.Info("trying another version", "version", r.Version, "attempt", r.Attempts)
	}
	if err := u.slot.StartGuard(ctx, os.Getpid()); err != nil {
		return false, err
	}
	return false, fmt.Errorf("start the new binary: %w", syscall.Exec(u.slot.Next(), os.Args, os.Environ()))
}

// problems are for the status page.
func (u *upgrades) problems() []error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.forgot == nil {
		return nil
	}
	return []error{u.forgot}
}

// GuardUpgrade is what the old program does beside a new one: args are those after upgrade.GuardCommand.
func GuardUpgrade(args []string) error {
	if len(args) < 3 {
		return errors.New("this is started by atoll itself")
	}
	if len(args) == 3 {
		return exec.Command(ownProgram, append([]string{upgrade.GuardCommand}, append(args, "alone")...)...).Start()
	}
	pid, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	return upgrade.Slot{Dir: args[0], Exe: args[1]}.Guard(pid, guardWithin)
}

// routes answers what is about this node, in patterns of http.ServeMux.
func (u *upgrades) routes() map[string]http.Handler {
	answer := func(serve func(w http.ResponseWriter, r *http.Request) (any, error)) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			result, err := serve(w, r)
			switch {
			case errors.Is(err, errLater):
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
				return
			case errors.Is(err, upgrade.ErrNotIt):
				http.Error(w, err.Error(), http.StatusUnprocessableEntity)
				return
			case err != nil:
				http.Error(w, err.Error(), http.StatusConflict)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(result) // who is gone asks again
		})
	}
	return map[string]http.Handler{
		"GET " + rolling.Path: answer(func(http.ResponseWriter, *http.Request) (any, error) { return u.status() }),
		"PUT " + rolling.Path: answer(func(w http.ResponseWriter, r *http.Request) (any, error) {
			until := time.Now().Add(uploadWithin)
			control := http.NewResponseController(w)
			if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
				return nil, err
			}
			return u.stage(r.Context(), r.Body, r.URL.Query().Get("sum"))
		}),
		"POST " + rolling.Path: answer(func(_ http.ResponseWriter, r *http.Request) (any, error) {
			if err := u.begin(r.Context(), r.URL.Query().Get("sum"), r.URL.Query().Get("wish")); err != nil {
				return nil, err
			}
			return u.status()
		}),
	}
}

// begin puts the staged program in place and has the process end soon, so that it starts as that one. want is its sum; empty for whatever it is. wish is kept
// in the record.
// An errLater while another server of the site is away, or about to be.
func (u *upgrades) begin(ctx context.Context, want, wish string) error {
	if !u.work.TryLock() {
		return fmt.Errorf("%w: this node is being upgraded", errLater)
	}
	u.setBusy(true) // before the others are asked: of two that begin at the same time, at least one hears of the other
	err := u.tryStaged(context.WithoutCancel(ctx), want, wish)
	if errors.Is(err, upgrade.ErrRestart) {
		time.AfterFunc(200*time.Millisecond, func() { u.once.Do(func() { close(u.restart) }) }) // once who asked was answered
		return nil
	}
	u.setBusy(false)
	u.work.Unlock()
	return err
}

func (u *upgrades) setBusy(is bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.busy = is
}

func (u *upgrades) tryStaged(ctx context.Context, want, wish string) error {
	now, err := u.status()
	if err != nil {
		return err
	}
	u.mu.Lock()
	staged := u.staged
	u.mu.Unlock()
	switch {
	case now.State == upgrade.Trying:
		return fmt.Errorf("%w: this node has begun another version, which is to show that it works", errLater)
	case want != "" && want != staged.Sum && want == now.Kept:
		if staged, err = u.stagePrevious(ctx, want); err != nil {
			return err
		}
	case staged.Sum == "" || (want != "" && want != staged.Sum):
		return fmt.Errorf("%w: this node does not have the binary yet", errLater)
	}
	if err := u.othersAreWell(ctx); err != nil {
		return err
	}
	err = u.slot.Begin(staged, wish, time.Now())
	if errors.Is(err, upgrade.ErrRestart) {
		u.mu.Lock()
		u.forgot = nil
		u.mu.Unlock()
	}
	return err
}

// stagePrevious goes back to the program of before without a copy from elsewhere. An errLater when it is not here any more: power may have failed in an upgrade that
// had put another one into its place. Then it has to be brought, for nobody is told again that it is kept.
func (u *upgrades) stagePrevious(ctx context.Context, want string) (p upgrade.Program, err error) {
	file, err := os.Open(u.slot.Previous())
	if err == nil {
		defer file.Close()
		p, err = u.slot.Stage(ctx, file, want)
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, upgrade.ErrNotIt) {
		u.mu.Lock()
		u.lost = want
		u.mu.Unlock()
		return p, fmt.Errorf("%w: the version of before is not kept here any more: %v", errLater, err) //nolint:errorlint // an ErrNotIt would be for good
	}
	return p, err
}

// othersAreWell returns nil when all other servers of the site do their work and go on with it. With two of three away the site would stop.
func (u *upgrades) othersAreWell(ctx context.Context) error {
	if u.servers == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, othersWithin)
	defer cancel()
	servers, err := u.servers(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errLater, err)
	}
	for _, s := range servers {
		if s.Here {
			continue
		}
		there, err := u.statusOn(ctx, s.Box)
		switch {
		case err != nil:
			return fmt.Errorf("%w: server %s does not answer; if it is gone for good, remove it with `atoll member remove %s`: %w", errLater, s.Name, s.Name, err)
		case there.Busy || there.State == upgrade.Trying:
			return fmt.Errorf("%w: server %s is being upgraded", errLater, s.Name)
		case !there.Healthy:
			return fmt.Errorf("%w: server %s is not healthy; `atoll status` on it says why", errLater, s.Name)
		}
	}
	return nil
}

func (u *upgrades) statusOn(ctx context.Context, box string) (s rolling.Status, err error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, formation.PathOn(box, rolling.Path), nil)
	if err != nil {
		return s, err
	}
	answer, err := u.box.Client().Do(r)
	if err != nil {
		return s, err
	}
	defer answer.Body.Close()
	switch answer.StatusCode {
	case http.StatusOK:
	case http.StatusServiceUnavailable:
		return s, errors.New("it is starting")
	default:
		return s, errors.New(answer.Status)
	}
	return s, json.NewDecoder(io.LimitReader(answer.Body, 64<<10)).Decode(&s)
}

// stage keeps a program for begin.
func (u *upgrades) stage(ctx context.Context, from io.Reader, want string) (upgrade.Program, error) {
	if !u.work.TryLock() {
		return upgrade.Program{}, fmt.Errorf("%w: this node is being given a binary already", errLater)
	}
	defer u.work.Unlock()
	program, err := u.slot.Stage(ctx, from, want)
	if err != nil {
		return upgrade.Program{}, err
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.staged = program
	return program, nil
}

// program opens the program of that SHA-256 for another node, if this one runs it or has fetched it. Errors: fs.ErrNotExist.
func (u *upgrades) program(sum string) (io.ReadCloser, error) {
	own, err := u.slot.Current()
	switch {
	case err != nil:
		return nil, err
	case own == sum:
		return os.Open(ownProgram)
	}
	return u.shelf.Open(sum)
}

func (u *upgrades) status() (s rolling.Status, err error) {
	if s.Record, err = u.slot.Read(); err != nil {
		return s, err
	}
	if s.Running, err = u.slot.Current(); err != nil {
		return s, err
	}
	s.Ails = u.ails()
	s.Healthy, s.Arch = s.Ails == "", runtime.GOARCH
	u.mu.Lock()
	defer u.mu.Unlock()
	if s.State == upgrade.Done && s.From != u.lost {
		s.Kept = s.From
	}
	s.Staged, s.StagedVersion, s.Busy = u.staged.Sum, u.staged.Version, u.busy
	if u.forgot != nil && s.State == upgrade.Trying { // it could not be written what became of it
		if s.State = upgrade.Done; s.Running != s.To {
			s.State, s.Why = upgrade.Failed, u.forgot.Error()
		}
	}
	return s, nil
}

// settle writes down what became of the last upgrade, if the disk was full when that was due. Otherwise a later start would try it again.
// It returns false to be called again.
func (u *upgrades) settle() bool {
	u.mu.Lock()
	forgot := u.forgot
	u.mu.Unlock()
	if forgot == nil {
		return true
	}
	if !u.work.TryLock() { // there may be another upgrade by now
		return false
	}
	defer u.work.Unlock()
	kept, err := u.slot.Read()
	if err != nil || kept.State != upgrade.Trying {
		return err == nil
	}
	now, err := u.status()
	if err != nil || u.slot.End(now.State, now.Why) != nil {
		return false
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.forgot = nil
	return true
}

// ServeHTTP answers on the status socket, for root on this machine.
func (u *upgrades) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	u.mu.Lock()
	box := u.box
	u.mu.Unlock()
	var to string
	if n, err := fmt.Sscanf(r.URL.Path, rolling.Path+"/on/%64s", &to); n != 1 || err != nil || box == nil || to == box.Fingerprint() {
		r.URL.Path = rolling.Path
		u.own.ServeHTTP(w, r)
		return
	}
	until := time.Now().Add(uploadWithin)
	control := http.NewResponseController(w)
	if err := errors.Join(control.SetReadDeadline(until), control.SetWriteDeadline(until)); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	ctx, cancel := context.WithDeadline(r.Context(), until)
	defer cancel()
	client := box.Client()
	if r.Method != http.MethodGet { // the box writes some 200 MB before it answers
		client = box.Transfers()
		defer client.CloseIdleConnections()
	}
	there := &url.URL{Scheme: "https", Host: to, Path: rolling.Path, RawQuery: r.URL.RawQuery}
	(&httputil.ReverseProxy{
		Transport: client.Transport,
		Rewrite:   func(p *httputil.ProxyRequest) { p.Out.URL, p.Out.Host = there, to },
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			http.Error(w, fmt.Sprintf("the node does not answer: %v", err), http.StatusBadGateway)
		},
	}).ServeHTTP(w, r.WithContext(ctx))
}

// offer lets the other servers of the site upgrade this one.
func (u *upgrades) offer(box *formation.Box, servers func(context.Context) ([]status.Server, error)) {
	for pattern, handler := range u.routes() {
		box.Handle(pattern, true, handler)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.box, u.servers = box, servers
}

// siteServers lists the servers whose majority keeps the site going; none with somebody else's datastore.
func (n *Node) siteServers(ctx context.Context) ([]status.Server, error) {
	if n.externalDatastore() {
		return nil, nil
	}
	n.mu.Lock()
	servers := n.servers
	n.mu.Unlock()
	if servers != nil {
		if list := servers(ctx); len(list) > 0 {
			return list, nil
		}
	}
	return nil, errors.New("the servers of the site are not known")
}

// part ends the process when the program was replaced. A new one that runs for the first time has to become healthy.
func (u *upgrades) part(trying bool) run.Component {
	return run.Func("upgrade", func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(healthyLook)
		defer tick.Stop()
		began, good := time.Now(), 0
		back := func(why string) error {
			u.setBusy(true) // until the process has ended no other server may begin
			return u.slot.Back(why)
		}
		for {
			select {
			case <-ctx.Done():
				return nil
			case <-u.restart:
				return upgrade.ErrRestart
			case <-tick.C:
			}
			if !trying {
				if tick.Reset(recordAgain); u.settle() {
					tick.Stop()
				}
				continue
			}
			if why := u.disk(); why != "" { // the program of before needs less room than both, and says what to do
				return back(why)
			}
			ails := u.ails()
			if good++; ails != "" {
				good = 0
			}
			switch {
			case good >= healthyLooks:
				trying = false
				switch err := u.slot.Works(); {
				case errors.Is(err, upgrade.ErrRecord): // it is in its place
					u.mu.Lock()
					u.forgot = err
					u.mu.Unlock()
				case err != nil:
					return back(err.Error())
				}
			case time.Since(began) > healthyWithin:
				return back(fmt.Sprintf("the node was not healthy within %s: %s", healthyWithin, ails))
			}
		}
	})
}
