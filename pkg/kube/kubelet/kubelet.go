// Package kubelet runs upstream's kubelet, unchanged, as a component of this process.
//
// The kubelet can be neither stopped nor started again inside a process: give it run.Lingers. A change of its settings needs a
// restart of the process, which no pod notices.
package kubelet

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log/slog"
	"strings"

	"github.com/spf13/pflag"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
	utilfeature "k8s.io/apiserver/pkg/util/feature"
	cliflag "k8s.io/component-base/cli/flag"
	"k8s.io/kubernetes/cmd/kubelet/app"
	"k8s.io/kubernetes/cmd/kubelet/app/options"
	kubeletconfig "k8s.io/kubernetes/pkg/kubelet/apis/config"
	"k8s.io/kubernetes/pkg/kubelet/apis/config/validation"
	"k8s.io/kubernetes/pkg/kubelet/kubeletconfig/configfiles"
	utilfs "k8s.io/kubernetes/pkg/util/filesystem"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/kube/process"
)

// Config is what the kubelet needs from the node.
type Config struct {
	ConfigFile string       // KubeletConfiguration, kubelet.config.k8s.io/v1beta1
	Args       process.Args // flags that have no field in the file
	UserArgs   []string     // --kubelet-arg; win over file and Args
	// FeatureGates, as upstream's flag has them. On a server the API server has set the same before; on an agent nobody has.
	FeatureGates string
	// AwaitStart, if set, is called before a container of the pod starts, and may block until ctx ends.
	AwaitStart func(ctx context.Context, pod types.UID)
	// LocateVolume, if set, returns the directory to mount for a local PersistentVolume.
	LocateVolume func(*corev1.PersistentVolume) string
	// BeforeSandbox, if set, is called before each start of a pod's sandbox.
	BeforeSandbox func(pod types.UID)
	// Evictions, if set, changes the order of evictions, and lets the node evict pods.
	Evictions *Evictions
	// Note, if set, is told what the status page should say for as long as the process runs.
	Note func(error)
}

// New returns the component. It is ready when its health endpoint answers.
func New(cfg Config, log *slog.Logger) *Kubelet { return &Kubelet{cfg: cfg, log: log} }

// Kubelet is the node's kubelet.
type Kubelet struct {
	cfg Config
	log *slog.Logger
}

// Name implements run.Component.
func (*Kubelet) Name() string { return "kubelet" }

// Run implements run.Component, except that goroutines stay behind when it returns.
func (k *Kubelet) Run(ctx context.Context, ready func()) error {
	ctx = process.Context(ctx, k.Name())
	server, err := k.load(ctx)
	if err != nil {
		return err
	}
	deps, err := app.UnsecuredDependencies(ctx, server, utilfeature.DefaultFeatureGate)
	if err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if k.cfg.AwaitStart != nil {
		deps.OSInterface = startGate{deps.OSInterface, server.PodLogsDir, func(pod types.UID) error {
			k.cfg.AwaitStart(ctx, pod)
			return ctx.Err()
		}}
	}
	if k.cfg.BeforeSandbox != nil {
		deps.OSInterface = sandboxHook{deps.OSInterface, server.PodLogsDir, k.cfg.BeforeSandbox}
	}
	// cAdvisor has its own setting for the socket. Without it, container metrics name no pod.
	err = flag.Set("containerd", strings.TrimPrefix(server.ContainerRuntimeEndpoint, "unix://"))
	if err != nil {
		return fmt.Errorf("prepare cAdvisor: %w", err)
	}
	if k.cfg.LocateVolume != nil {
		if err := relocateLocalVolumes(deps.VolumePlugins, k.cfg.LocateVolume); err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	applyFSGroupsOnce(deps.VolumePlugins)
	if err := keepCSI(ctx, server.HostnameOverride, server.KubeConfig); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	if err := recordEvents(ctx, deps, server); err != nil {
		return fmt.Errorf("prepare: %w", err)
	}
	probeEarly(ctx, deps)
	delayStopSignals(deps)
	if k.cfg.Evictions != nil && deps.Recorder != nil {
		err = k.cfg.Evictions.attach(ctx, deps)
		if err != nil {
			return fmt.Errorf("prepare: %w", err)
		}
	}
	orderByAttempt(deps)
	removeTorn(server.RootDirectory, volumeRecords, cmp.Or(k.log, slog.Default()))
	if torn := removeTorn(server.RootDirectory, checkpoints, cmp.Or(k.log, slog.Default())); len(torn) > 0 && k.cfg.Note != nil {
		k.cfg.Note(remedy.Wrap(fmt.Errorf("damaged checkpoints of the kubelet were rebuilt at this start: %s", strings.Join(torn, ", ")),
			"nothing for now; if this recurs after power cuts, the disk ignores flushes and should be replaced"))
	}
	go process.AwaitHealthy(ctx, fmt.Sprintf("http://%s:%d/healthz", server.HealthzBindAddress, server.HealthzPort), ready)
	return app.Run(ctx, server, deps, utilfeature.DefaultFeatureGate)
}

// load merges defaults, file and arguments in upstream's order: what the user gave last wins.
func (k *Kubelet) load(ctx context.Context) (*options.KubeletServer, error) {
	if err := k.setGates(); err != nil {
		return nil, err
	}
	loader, err := configfiles.NewFsLoader(&utilfs.DefaultFs{}, k.cfg.ConfigFile)
	if err != nil {
		return nil, err
	}
	config, err := loader.Load(ctx)
	if err != nil {
		return nil, err
	}
	reserved := map[string]string{"memory": config.KubeReserved["memory"], "pid": config.KubeReserved["pid"]}
	delete(config.KubeReserved, "pid")
	delete(config.KubeReserved, "memory") // to see what the arguments reserve
	flags := options.NewKubeletFlags()
	if err := parse(flags, config, k.cfg.Args, k.cfg.UserArgs); err != nil {
		return nil, err
	}
	reserveByDefault(config, reserved)
	if err := options.ValidateKubeletFlags(flags); err != nil {
		return nil, remedy.Wrap(err, "check --kubelet-arg")
	}
	if err := validation.ValidateKubeletConfiguration(config, utilfeature.DefaultFeatureGate); err != nil {
		return nil, remedy.Wrap(err, "check --kubelet-arg")
	}
	return &options.KubeletServer{KubeletFlags: *flags, KubeletConfiguration: *config}, nil
}

// setGates sets the feature gates before the file is read, as upstream does: the defaults of what the file leaves out depend on them.
func (k *Kubelet) setGates() error {
	const flag = "feature-gates"
	gates := process.Args{flag: k.cfg.FeatureGates}.With(k.cfg.UserArgs)[flag]
	if err := utilfeature.DefaultMutableFeatureGate.Set(gates); err != nil {
		return remedy.Wrap(fmt.Errorf("set feature gates: %w", err), "check --kubelet-arg")
	}
	return nil
}

func parse(flags *options.KubeletFlags, config *kubeletconfig.KubeletConfiguration, args process.Args, user []string) error {
	_, err := process.Parse("kubelet", args.With(user), flagSets(flags, config))
	return err
}

// Check returns what the kubelet would refuse of a user's arguments.
func Check(userArgs []string) error {
	config, err := options.NewKubeletConfiguration()
	if err != nil {
		return err
	}
	return process.Check("kubelet", userArgs, flagSets(options.NewKubeletFlags(), config))
}

func flagSets(flags *options.KubeletFlags, config *kubeletconfig.KubeletConfiguration) cliflag.NamedFlagSets {
	fs := pflag.NewFlagSet("kubelet", pflag.ContinueOnError)
	flags.AddFlags(fs)
	options.AddKubeletConfigFlags(fs, config)
	return cliflag.NamedFlagSets{Order: []string{"kubelet"}, FlagSets: map[string]*pflag.FlagSet{"kubelet": fs}}
}
