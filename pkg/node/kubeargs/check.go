package kubeargs

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
	"github.com/atollhq/atoll/pkg/kube/apiserver"
	"github.com/atollhq/atoll/pkg/kube/controllers"
	"github.com/atollhq/atoll/pkg/kube/kubelet"
	"github.com/atollhq/atoll/pkg/kube/process"
	"github.com/atollhq/atoll/pkg/kube/proxy"
)

type setting struct {
	name  string
	args  []string
	check func([]string) error
}

func settings(cfg config.Config) []setting {
	return []setting{
		{"kube-apiserver-arg", cfg.APIServerArgs, apiserver.Check},
		{"kube-controller-manager-arg", cfg.ControllerManagerArgs, controllers.CheckManager},
		{"kube-scheduler-arg", cfg.SchedulerArgs, controllers.CheckScheduler},
		{"kubelet-arg", cfg.KubeletArgs, kubelet.Check},
		{"kube-proxy-arg", cfg.KubeProxyArgs, proxy.Check},
	}
}

// Check reports every extra flag in the configuration that its upstream component would reject, and unusable gates.
func Check(l *config.Loaded) error {
	var errs []error
	for _, s := range settings(l.Config) {
		if len(s.args) > 0 {
			errs = append(errs, l.Blame(s.name, s.check(s.args)))
		}
	}
	return errors.Join(append(errs, summarize(l.Config).checkGates())...)
}

// Emulate is process.Emulate, and refuses feature gates that the older minor lacks.
func Emulate(cfg config.Config, minor uint) error {
	if err := process.Emulate(minor); err != nil {
		return fmt.Errorf("emulate Kubernetes 1.%d: %w", minor, err)
	}
	return remedy.Instead(summarize(cfg).checkGates(), "remove the feature gate until the upgrade of Kubernetes is confirmed")
}

// StoragePrefix returns the prefix of the API server's keys in the datastore.
func StoragePrefix(cfg config.Config) string {
	return process.Args{"etcd-prefix": "/registry"}.With(cfg.APIServerArgs)["etcd-prefix"]
}

// summary is what other nodes may know of the extra flags. It has no values, which may be secret, except the gates.
type summary struct {
	Flags map[string][]string `json:"flags"` // by setting
	Gates string              `json:"gates,omitempty"`
}

const gatesFlag = "feature-gates"

func summarize(cfg config.Config) summary {
	sum := summary{Flags: map[string][]string{}, Gates: process.Args{}.With(APIServerUserArgs(cfg))[gatesFlag]}
	for _, s := range settings(cfg) {
		if len(s.args) > 0 {
			sum.Flags[s.name] = slices.Sorted(maps.Keys(process.Args{}.With(s.args)))
		}
	}
	return sum
}

// checkGates checks the gates of all components together, because one gate may depend on another.
func (s summary) checkGates() error {
	if s.Gates == "" {
		return nil
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Flags)), func(name string) bool {
		return !slices.Contains(s.Flags[name], gatesFlag)
	})
	return remedy.Wrap(process.CheckGates(FeatureGates+","+s.Gates),
		"correct or remove the gate in feature-gates of %s", strings.Join(names, " or "))
}

// Summary describes the node's extra flags for CheckSummary. It is empty if there are none.
func Summary(cfg config.Config) string {
	sum := summarize(cfg)
	if len(sum.Flags) == 0 {
		return ""
	}
	data, _ := json.Marshal(sum) // strings always encode
	return string(data)
}

// CheckSummary reports the flags and gates in another node's Summary that this binary lacks.
func CheckSummary(text string) error {
	var sum summary
	if err := json.Unmarshal([]byte(text), &sum); err != nil {
		return fmt.Errorf("decode the list of extra flags: %w", err)
	}
	errs := []error{sum.checkGates()}
	for _, s := range settings(config.Config{}) {
		for _, flag := range sum.Flags[s.name] {
			if err := s.check([]string{flag}); errors.Is(err, process.ErrNoFlag) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}
