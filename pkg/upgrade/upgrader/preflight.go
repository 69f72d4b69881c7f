package upgrader

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/upgrade"
	"github.com/atollhq/atoll/pkg/upgrade/kubeminor"
)

// FlagsAnnotation, on a Node object, summarizes the node's extra flags for Kubernetes components.
const FlagsAnnotation = "atoll.dev/component-flags"

// Minors decides on binaries of another Kubernetes minor; see kubeminor.Server.
type Minors interface {
	Running() kubeminor.Minor
	Refuses(ctx context.Context, to kubeminor.Minor) error
	Prepare(ctx context.Context, to kubeminor.Minor) error
}

// UseMinors is called once the node belongs to a site.
func (u *Upgrader) UseMinors(m Minors) { u.minors.Store(&m) }

// preflight checks a binary that is being staged. The binary has checked this node's own settings by then. The caller
// holds u.work.
func (u *Upgrader) preflight(ctx context.Context, file string) error {
	minor, err := kubeminor.OfBinary(ctx, file)
	if err != nil {
		return err
	}
	if m := u.minors.Load(); m != nil {
		if err := (*m).Refuses(ctx, minor); err != nil {
			return upgrade.Refuse(err)
		}
	}
	if u.OtherNodes != nil && minor != 0 {
		if err := checkFlags(ctx, file, u.OtherNodes()); err != nil {
			return err
		}
	}
	u.stagedMinor = minor
	return nil
}

// checkFlags has the binary check the flags of other nodes, so that the first server does not stop for an upgrade that
// the last node would refuse. Nobody can correct a node that is off; such a node checks for itself when it returns.
func checkFlags(ctx context.Context, file string, nodes []*corev1.Node) error {
	flags := map[string]string{}
	for _, n := range nodes {
		if summary := n.Annotations[FlagsAnnotation]; summary != "" && peers.Ready(n) {
			flags[n.Name] = summary
		}
	}
	input, err := json.Marshal(flags)
	if err != nil || len(flags) == 0 {
		return err
	}
	cmd := exec.CommandContext(ctx, file, "upgrade-check", "nodes")
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.Output()
	const exitUsage = 2 // of a release without the command
	if text := strings.TrimSpace(string(out)); upgrade.ParseRefusal(text) != nil {
		return upgrade.Refusal(text)
	} else if err != nil && cmd.ProcessState.ExitCode() != exitUsage {
		return fmt.Errorf("check the settings of the other nodes: %w", err)
	}
	return nil
}

// prepareMinor repeats the check of the staged binary's minor: the site may have confirmed an upgrade since.
func (u *Upgrader) prepareMinor(ctx context.Context) error {
	m := u.minors.Load()
	if m == nil {
		return nil
	}
	if err := (*m).Refuses(ctx, u.stagedMinor); err != nil {
		return upgrade.Refuse(err)
	}
	if err := (*m).Prepare(ctx, u.stagedMinor); err != nil {
		return fmt.Errorf("%w: %w", errLater, err)
	}
	return nil
}

// previousTooOld reports whether the previous binary predates the confirmed minor. The status then does not offer that
// binary, so a return is refused at staging, before its snapshot can displace the one from before the upgrade.
func (u *Upgrader) previousTooOld() bool {
	m := u.minors.Load()
	if m == nil {
		return false
	}
	u.askPrevious.Do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), peerTimeout)
		defer cancel()
		u.previousMinor, _ = kubeminor.OfBinary(ctx, u.slot.Previous()) // stagePrevious handles a missing file
	})
	return u.previousMinor != 0 && u.previousMinor < (*m).Running()
}
