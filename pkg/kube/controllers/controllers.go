// Package controllers runs upstream's kube-controller-manager and kube-scheduler in this process.
//
// Both can be stopped and started again any number of times: they run without upstream's own leader election, as the work of
// ours (package election), and return when their context ends.
package controllers

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/cache"
	kcmapp "k8s.io/kubernetes/cmd/kube-controller-manager/app"
	kcmoptions "k8s.io/kubernetes/cmd/kube-controller-manager/app/options"
	schedulerapp "k8s.io/kubernetes/cmd/kube-scheduler/app"
	scheduleroptions "k8s.io/kubernetes/cmd/kube-scheduler/app/options"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/process"
)

// ErrStuck is returned when controllers did not stop in time: some of them still run, and must not run twice. The process must end.
var ErrStuck = errors.New("controllers cannot be started again in this process")

// Stuck tells whether err means that the process must end.
func Stuck(err error) bool { return errors.Is(err, ErrStuck) }

// Manager returns a function that runs kube-controller-manager with these arguments until its context ends.
func Manager(args process.Args, userArgs []string) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx = process.Context(ctx, "kube-controller-manager")
		process.ForgetConfigz(kcmapp.ConfigzName)
		// Upstream takes a name for its informers and gives it back only once all controllers were built: a lead that is lost before would
		// leave it taken for good. No other part of the process names its informers, and the term before has ended. The function has no
		// other name, and there is no other way to a name that was not given back.
		cache.ResetInformerNamesForTesting()
		opts, err := kcmoptions.NewKubeControllerManagerOptions()
		if err != nil {
			return err
		}
		known, disabled, aliases := kcmapp.KnownControllers(), kcmapp.ControllersDisabledByDefault(), kcmapp.ControllerAliases()
		opts.ParsedFlags = new(opts.Flags(known, disabled, aliases)) // served at /flagz
		if _, err := process.Parse("kube-controller-manager", args.With(userArgs), *opts.ParsedFlags); err != nil {
			return err
		}
		cfg, err := opts.Config(ctx, known, disabled, aliases)
		if err != nil {
			return unusable("kube-controller-manager", userArgs, err)
		}
		// Upstream waits ten seconds for the API and then fails.
		if err := awaitAPI(ctx, cfg.Client.Discovery().RESTClient()); err != nil {
			return err
		}
		// The constructor of the PodCertificateRequest cleaner calls klog.Fatal if one request to the API fails.
		err = process.CatchFatal(func() error { return kcmapp.Run(ctx, cfg.Complete()) })
		return stuck(err)
	}
}

// CheckManager returns what kube-controller-manager would refuse of a user's arguments.
func CheckManager(userArgs []string) error {
	opts, err := kcmoptions.NewKubeControllerManagerOptions()
	if err != nil {
		return err
	}
	opts.ComponentGlobalsRegistry = process.Unshared()
	return process.Check("kube-controller-manager", userArgs,
		opts.Flags(kcmapp.KnownControllers(), kcmapp.ControllersDisabledByDefault(), kcmapp.ControllerAliases()))
}

// CheckScheduler returns what kube-scheduler would refuse of a user's arguments.
func CheckScheduler(userArgs []string) error {
	return process.Check("kube-scheduler", userArgs, *scheduleroptions.NewOptionsWithComponentGlobalsRegistry(process.Unshared()).Flags)
}

// unusable explains settings that could be read and cannot be used. Ours can, so the user's are the first to look at.
func unusable(component string, userArgs []string, err error) error {
	err = fmt.Errorf("configure %s: %w", component, err)
	if len(userArgs) == 0 {
		return err
	}
	return remedy.Wrap(err, "check the values in %s-arg: %s", component, strings.Join(userArgs, ", "))
}

// stuck adds ErrStuck to the error after which the controllers cannot be started again here: some of the old ones still run.
func stuck(err error) error {
	if err == nil {
		return nil
	}
	if strings.Contains(err.Error(), "shutdown timeout reached") {
		return errors.Join(ErrStuck, err)
	}
	return err
}

// awaitAPI returns when the API server says that it is healthy, or ctx has ended.
func awaitAPI(ctx context.Context, client rest.Interface) error {
	for {
		if _, err := client.Get().AbsPath("/healthz").Timeout(2 * time.Second).DoRaw(ctx); err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(100 * time.Millisecond):
		}
	}
}

// Scheduler returns a function that runs kube-scheduler with these arguments until its context ends.
func Scheduler(args process.Args, userArgs []string) func(context.Context) error {
	return func(ctx context.Context) error {
		ctx, cancel := context.WithCancel(process.Context(ctx, "kube-scheduler"))
		defer cancel() // ends the plugins' goroutines after a failed start too
		process.ForgetConfigz("componentconfig")
		opts := scheduleroptions.NewOptions()
		if _, err := process.Parse("kube-scheduler", args.With(userArgs), *opts.Flags); err != nil {
			return err
		}
		enablePlugins()
		completed, sched, err := schedulerapp.Setup(ctx, opts,
			schedulerapp.WithPlugin(sharedClaimsName, newSharedClaims), schedulerapp.WithPlugin(tradeFirstName, newTradeFirst))
		if err != nil {
			return unusable("kube-scheduler", userArgs, err)
		}
		if err := confineAntiAffinity(ctx, completed.InformerFactory); err != nil {
			return fmt.Errorf("limit the teams' anti-affinity: %w", err)
		}
		err = schedulerapp.Run(ctx, completed, sched)
		if ctx.Err() != nil {
			return nil // without upstream's election, Run ends with an error even after a stop that was asked for
		}
		return err
	}
}
