package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// starterClaim stays Pending, so it makes no volume.
const starterClaim = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: starts-the-driver, namespace: default}
spec: {storageClassName: replicated, accessModes: [ReadWriteOnce], resources: {requests: {storage: 64Mi}}}
`

// startDriver makes the site register its CSI driver and install the snapshot CRDs. A site does that with its first
// claim, and some tests expect it before they create one.
func (c *cluster) startDriver(ctx context.Context) error {
	step("start the driver")
	for _, args := range [][]string{
		{"apply", "--validate=false", "-f", "-"},
		{"wait", "--timeout=3m", "--for=jsonpath={.spec.drivers[0].name}=replicated.atoll.dev", "csinode", "--all"},
		{"wait", "--timeout=3m", "--for=create", "crd/volumesnapshots.snapshot.storage.k8s.io"},
	} {
		cmd := exec.CommandContext(ctx, c.kubectl, append([]string{"--kubeconfig", c.kubeconfig}, args...)...)
		cmd.Stdin = strings.NewReader(starterClaim)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("kubectl %s: %w: %s", strings.Join(args, " "), err, out)
		}
	}
	return nil
}

// installShell gives the lab's nodes sh and find, with which some tests inspect a node's mounts from a pod.
func (c *cluster) installShell(ctx context.Context, home string, o options) error {
	if o.kubeconfig != "" {
		return nil
	}
	for _, name := range c.names {
		const install = "mkdir -p /usr/local/bin && ln -sf /lab/bin/sh /lab/bin/find /usr/local/bin/"
		if err := lab(ctx, home, o, "exec", o.site+"/"+name, "--", "sh", "-c", install); err != nil {
			return err
		}
	}
	return nil
}
