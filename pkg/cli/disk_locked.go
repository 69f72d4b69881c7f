package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	utilnet "k8s.io/apimachinery/pkg/util/net"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/retry"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/node"
	"github.com/atollhq/atoll/pkg/security/unlock"
	"github.com/atollhq/atoll/pkg/status"
	"github.com/atollhq/atoll/pkg/status/statuspage"
	"github.com/atollhq/atoll/pkg/version"
)

func lockedError(cause error) error { return fmt.Errorf("the disk is locked: %w", cause) }

// awaitUnlock tries until the disk is unlocked or ctx ends. Meanwhile the log, `atoll status` and the status page say
// that the node is locked. cause is the error of the first attempt.
func awaitUnlock(ctx context.Context, disk *unlock.Disk, role config.Role, cause error) error {
	var reporting sync.WaitGroup
	defer reporting.Wait() // the node needs the socket and the port next
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var problem atomic.Pointer[status.Problem]
	problem.Store(new(status.FromError(status.Failing, lockedError(cause))))
	began := time.Now()
	report := func(context.Context) status.Report {
		return status.Report{
			Node: disk.Display().Node, Role: string(role), Version: version.Version, Since: began, Now: time.Now(),
			Address: routedAddress(), Summary: "this node is locked", Problems: []status.Problem{*problem.Load()},
		}
	}
	refuse := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, problem.Load().Text, http.StatusServiceUnavailable)
	})
	reporting.Go(func() {
		if err := status.New(node.StatusSocket, report, refuse, disk.Log).Run(ctx, func() {}); err != nil {
			disk.Log.Warn("cannot answer atoll status", "err", err)
		}
	})
	reporting.Go(func() {
		if err := serveLockedPage(ctx, disk); err != nil {
			disk.Log.Warn("cannot serve the status page", "err", err)
		}
	})
	var why atomic.Pointer[string]
	why.Store(new(cause.Error()))
	reporting.Go(func() {
		if err := disk.Petition(ctx, pleadAtHub, func() string { return *why.Load() }); err != nil {
			disk.Log.Warn("cannot reach the owner through the hub", "err", err)
		}
	})
	var logged time.Time
	for backoff := (retry.Backoff{First: 200 * time.Millisecond, Max: 3 * time.Second}); cause != nil; cause = disk.Unlock(ctx) {
		why.Store(new(cause.Error()))
		problem.Store(new(status.FromError(status.Failing, lockedError(disk.WithPetition(cause)))))
		if time.Since(logged) > 5*time.Minute {
			disk.Log.Warn("the disk is locked; waiting", "err", cause, "try", remedy.Of(cause))
			logged = time.Now()
		}
		if !retry.Sleep(ctx, backoff.Next()) {
			return ctx.Err()
		}
	}
	return nil
}

// routedAddress stands in for the node IP, which is on the locked disk. It is empty without a default route.
func routedAddress() string {
	addr, err := utilnet.ChooseHostInterface()
	if err != nil {
		return ""
	}
	return addr.String()
}

func serveLockedPage(ctx context.Context, disk *unlock.Disk) error {
	display := disk.Display()
	if display.Page == "" {
		return nil
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", display.Page)
	if err != nil {
		return err
	}
	return statuspage.Serve(ctx, listener, netip.Prefix{}, func(context.Context) statuspage.Facts {
		machine := statuspage.Machine{Name: display.Node, Locked: true}
		if code := disk.UnlockCode(); code != "" { // the only place where a machine without a login shows it
			machine.Name += ", unlock code " + code
		}
		return statuspage.Facts{Node: display.Node, Now: time.Now(), Machines: []statuspage.Machine{machine}}
	})
}
