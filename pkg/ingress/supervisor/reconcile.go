package supervisor

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/atollhq/atoll/internal/contract/traffic"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/ingress/control"
	"github.com/atollhq/atoll/pkg/ingress/route"
)

// restartInterval is the least time between two starts, so that a proxy that crashes at once does not use up a core.
const restartInterval = 500 * time.Millisecond

// reconciler owns the processes, the sockets and the files. Only the goroutine of Run uses it.
type reconciler struct {
	cfg Config
	log *slog.Logger

	discovered bool
	sockets    control.Sockets
	current    *process   // runs cfg.Binary
	outdated   []*process // serve until current has its routes
	lastStart  time.Time
	// requests are the last counts of the proxy that serves or has served. The next proxy continues them.
	requests []traffic.Counts

	table       *route.Table // the last one reconciled
	settled     bool         // table is live and stored, and all its ports are bound
	last        state
	storedTable []byte
}

func newReconciler(cfg Config, log *slog.Logger) *reconciler {
	return &reconciler{cfg: cfg, log: log, sockets: control.Sockets{}}
}

// idle reports that nothing needs to be checked or retried.
func (r *reconciler) idle() bool {
	return r.table == nil || (r.settled && r.current == nil)
}

// proxyLost returns a channel that is closed when the current proxy ends.
func (r *reconciler) proxyLost() <-chan struct{} {
	if r.current == nil {
		return nil
	}
	return r.current.lost
}

// reconcile makes the node serve the table.
func (r *reconciler) reconcile(ctx context.Context, table *route.Table) state {
	if !r.discovered {
		r.discover(ctx)
	}
	r.check(ctx)
	if ctx.Err() != nil || (r.settled && table == r.table) {
		return r.last
	}
	data, err := route.Marshal(*table)
	unchanged := r.settled && bytes.Equal(data, r.storedTable)
	r.table, r.settled = table, true
	if err != nil {
		r.storedTable = nil
		r.last.problems = []route.Problem{{Message: err.Error() + "; the previous routes stay in use",
			Remedy: "remove some Ingresses, routes or Gateways"}}
		return r.last
	}
	if unchanged {
		return r.last
	}
	r.last = r.serve(ctx, *table)
	// Storing comes second, because a slow disk must not delay a route.
	if err := r.store(data, len(table.Listeners) == 0); err != nil {
		r.settled = false
		r.last.problems = append(r.last.problems, route.Problem{
			Message: fmt.Sprintf("store the routes for the next boot: %v", err),
			Remedy:  "make sure that the disk of " + r.cfg.Dir + " is writable and has free space"})
	}
	return r.last
}

// check asks the proxy that serves for its counts, which also shows whether it responds.
func (r *reconciler) check(ctx context.Context) {
	serving := r.current
	if serving == nil {
		if len(r.outdated) == 0 {
			return
		}
		serving = r.outdated[0]
	}
	for _, name := range []string{logName, accessLogName, failureLogName} {
		r.cfg.logFile(name).Rotate()
	}
	if _, err := serving.update(ctx, nil, nil); err != nil {
		r.discardCurrent(ctx, err)
		return
	}
	r.requests = serving.requests
}

// discover connects to the proxies that an earlier atoll has left, and takes their sockets.
func (r *reconciler) discover(ctx context.Context) {
	r.discovered = true
	for _, name := range controlSockets(r.cfg.Dir) {
		p, sockets, err := attach(ctx, r.cfg, name)
		if err != nil {
			if ctx.Err() == nil {
				r.log.Debug("ingress proxy is gone", "socket", name, "err", err)
				removeSocket(r.cfg.Dir, name)
			}
			continue
		}
		for address, fd := range sockets {
			if _, have := r.sockets[address]; !have {
				r.sockets[address] = fd
				delete(sockets, address)
			}
		}
		sockets.Close()
		if r.current == nil && p.binary == r.cfg.Binary {
			r.current = p
		} else {
			r.outdated = append(r.outdated, p)
		}
	}
}

func (r *reconciler) serve(ctx context.Context, table route.Table) state {
	bound, problems := r.bind(table)
	if len(problems) > 0 {
		r.settled = false
	}
	if len(bound.Listeners) == 0 {
		if r.current != nil {
			// Connections that are still open must not reach the deleted routes.
			_, _ = r.push(ctx, bound)
			r.outdated, r.current = append(r.outdated, r.current), nil
		}
		r.drainOutdated()
		r.requests = nil
		return state{problems: problems}
	}
	r.restrictOutdated(ctx, bound)
	reported, err := r.push(ctx, bound)
	if err != nil {
		r.settled = false
		r.discardCurrent(ctx, err)
		problem := route.Problem{Down: true, Message: "the ingress proxy does not run: " + err.Error(),
			Remedy: "see " + filepath.Join(r.cfg.Dir, logName)}
		if len(r.outdated) > 0 {
			problem.Message += "; the previous proxy still serves"
		} else {
			r.sockets.Close() // a refused connection is better than one that hangs
		}
		return state{problems: append(problems, problem)}
	}
	r.drainOutdated()
	next := state{problems: append(problems, reported...)}
	for _, l := range bound.Listeners {
		down := func(p route.Problem) bool { return p.Down && (p.Listener == l.Name || p.Listener == "") }
		if !slices.ContainsFunc(reported, down) {
			next.serving = append(next.serving, l.Port)
		}
	}
	slices.Sort(next.serving)
	return next
}

// bind makes r.sockets match the table, and returns the table without the listeners that have no socket.
func (r *reconciler) bind(table route.Table) (bound route.Table, problems []route.Problem) {
	wanted := map[netip.AddrPort]bool{}
	for _, l := range table.Listeners {
		wanted[l.Bind()] = true
	}
	for address, fd := range r.sockets {
		if !wanted[address] {
			_ = syscall.Close(fd)
			delete(r.sockets, address)
		}
	}
	bound = table
	bound.Listeners = nil
	for _, l := range table.Listeners {
		if _, have := r.sockets[l.Bind()]; !have {
			fd, err := listen(l.Bind())
			if err != nil {
				problems = append(problems, bindProblem(l, err))
				continue
			}
			r.sockets[l.Bind()] = fd
		}
		bound.Listeners = append(bound.Listeners, l)
	}
	return bound, problems
}

// push makes the table live in the current proxy, which is started if there is none.
func (r *reconciler) push(ctx context.Context, table route.Table) ([]route.Problem, error) {
	data, err := route.Marshal(table)
	if err != nil {
		return nil, err
	}
	update := control.Update{Table: data}
	if r.current == nil {
		update.Continue = r.requests
		if !retry.Sleep(ctx, restartInterval-time.Since(r.lastStart)) {
			return nil, ctx.Err()
		}
		r.lastStart = time.Now()
		if r.current, err = start(ctx, r.cfg, r.log); err != nil {
			return nil, err
		}
		r.log.Info("ingress proxy started", "pid", r.current.handle.Pid)
	}
	return r.current.send(ctx, update, r.sockets)
}

// discardCurrent kills a proxy that has failed. An exchange that ends with ctx is no failure of the proxy.
func (r *reconciler) discardCurrent(ctx context.Context, cause error) {
	if r.current == nil || ctx.Err() != nil {
		return
	}
	r.log.Warn("ingress proxy failed", "pid", r.current.handle.Pid, "err", cause, "log", filepath.Join(r.cfg.Dir, logName))
	r.stop(r.current, syscall.SIGKILL)
	r.current, r.settled = nil, false
}

func (r *reconciler) drainOutdated() {
	for _, p := range r.outdated {
		r.log.Info("ingress proxy drains its connections and exits", "pid", p.handle.Pid)
		r.stop(p, syscall.SIGTERM)
	}
	r.outdated = nil
}

func (r *reconciler) stop(p *process, signal syscall.Signal) {
	_ = p.handle.Signal(signal) // fails if the process has ended
	removeSocket(r.cfg.Dir, p.socketName)
	_ = p.conn.Close()
	go p.reap()
}

func (r *reconciler) store(data []byte, empty bool) error {
	if bytes.Equal(data, r.storedTable) {
		return nil
	}
	r.storedTable = nil
	var err error
	if empty {
		err = removeTable(r.cfg.Dir)
	} else {
		err = storeTable(r.cfg.Dir, data)
	}
	if err == nil {
		r.storedTable = data
	}
	return err
}

// release lets go of processes and sockets without stopping anything.
func (r *reconciler) release() {
	if r.current != nil {
		r.current.release()
	}
	for _, p := range r.outdated {
		p.release()
	}
	r.sockets.Close()
}
