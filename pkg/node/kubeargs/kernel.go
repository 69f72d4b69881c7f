package kubeargs

import (
	"fmt"

	"k8s.io/component-helpers/node/util/sysctl"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/pkg/config"
)

const protectKernelFlag = "protect-kernel-defaults"

// HostKernel returns the sysctls of this machine.
func HostKernel() sysctl.Interface { return sysctl.New() }

// ProtectKernel returns the further arguments of a hardened node's kubelet. With protect-kernel-defaults, the kubelet
// refuses to start unless six sysctls have the values that it would otherwise set, so ProtectKernel sets those first.
// After an error the kubelet runs without the flag. An owner who has set the flag wants the kernel left alone.
func ProtectKernel(cfg config.Config, kernel sysctl.Interface) ([]string, error) {
	_, given := userFlags(cfg.KubeletArgs)[protectKernelFlag]
	if !cfg.Hardened() || cfg.ProtectKernelDefaults || given {
		return nil, nil
	}
	for name, want := range map[string]int{
		sysctl.VMOvercommitMemory: sysctl.VMOvercommitMemoryAlways,
		sysctl.VMPanicOnOOM:       sysctl.VMPanicOnOOMInvokeOOMKiller,
		sysctl.KernelPanic:        sysctl.KernelPanicRebootTimeout,
		sysctl.KernelPanicOnOops:  sysctl.KernelPanicOnOopsAlways,
		sysctl.RootMaxKeys:        sysctl.RootMaxKeysSetting,
		sysctl.RootMaxBytes:       sysctl.RootMaxBytesSetting,
	} {
		got, err := kernel.GetSysctl(name)
		if err == nil && got != want {
			err = kernel.SetSysctl(name, want)
		}
		if err != nil {
			return nil, remedy.Wrap(fmt.Errorf("the hardening profile leaves %s off: %w", protectKernelFlag, err),
				"set the sysctl %s to %d on the host, and restart atoll", name, want)
		}
	}
	return []string{protectKernelFlag}, nil
}
