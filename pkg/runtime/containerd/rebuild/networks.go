package rebuild

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/containerd/containerd/v2/pkg/netns"
	"github.com/containernetworking/cni/libcni"
)

// ReleaseNetworks takes down the networks of all sandboxes, as containerd would if it still knew them. Their addresses
// and host ports would otherwise stay taken until a reboot. The pods must have ended.
func ReleaseNetworks(ctx context.Context, pluginDirs ...string) error {
	plugins := libcni.NewCNIConfig(pluginDirs, nil)
	attachments, err := plugins.GetCachedAttachments("")
	if err != nil {
		return err
	}
	var errs []error
	for _, a := range attachments {
		if _, err := os.Stat(a.NetNS); err != nil { // of an earlier boot
			continue
		}
		list, err := libcni.ConfListFromBytes(a.Config)
		if err == nil {
			err = plugins.DelNetworkList(ctx, list, &libcni.RuntimeConf{
				ContainerID: a.ContainerID, NetNS: a.NetNS, IfName: a.IfName, Args: a.CniArgs, CapabilityArgs: a.CapabilityArgs,
			})
		}
		errs = append(errs, err)
	}
	for _, a := range attachments {
		errs = append(errs, netns.LoadNetNS(a.NetNS).Remove(),
			removeIfAny(filepath.Join(libcni.CacheDir, "results", a.Network+"-"+a.ContainerID+"-"+a.IfName)))
	}
	return errors.Join(errs...)
}
