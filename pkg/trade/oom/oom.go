// Package oom decides which of a node's processes the kernel's OOM killer takes last.
//
// atoll sets the scores itself, because an upgrade does not rewrite its systemd unit. Children inherit a score, which
// covers containerd, its shims and the data planes. runc gives each container the score of its QoS class. Any other
// command that a user chooses must go through Unprotect.
package oom

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// Protected is the oom_score_adj of upstream's kubelet: below that of every pod. With -1000, a leak in atoll itself
// would leave the kernel nothing to kill.
const Protected = -999

// Score returns the oom_score_adj of this process, or the kernel's default if it cannot be read.
func Score() int {
	text, _ := os.ReadFile("/proc/self/oom_score_adj")
	score, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return score
}

// Set changes the oom_score_adj of a process. Lowering it needs CAP_SYS_RESOURCE.
func Set(pid, score int) error {
	return os.WriteFile(fmt.Sprintf("/proc/%d/oom_score_adj", pid), []byte(strconv.Itoa(score)), 0)
}

// Unprotect makes cmd start with the default score. A shell resets the score and then executes the command: a reset
// after Start would miss the children that the command has forked by then. On a host without sh, cmd is unchanged.
func Unprotect(cmd *exec.Cmd) {
	_, noBinary := exec.LookPath(cmd.Path) // Start reports that better than the shell does
	shell, noShell := exec.LookPath("sh")
	if noBinary != nil || noShell != nil || Score() == 0 {
		return
	}
	wrapper := []string{"sh", "-c", `echo 0 2>/dev/null >/proc/self/oom_score_adj; exec "$@"`, "sh", cmd.Path}
	if strings.HasPrefix(cmd.Args[0], "-") {
		wrapper = append(wrapper, "-l") // sh cannot pass on the argv[0] that marks a login shell
	}
	cmd.Path, cmd.Args = shell, slices.Concat(wrapper, cmd.Args[1:])
}
