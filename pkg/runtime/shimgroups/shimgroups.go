// Package shimgroups decides which pods share a containerd shim, which is most of the memory that a pod adds to a node.
//
// A group is one file under /run, with a hard link for each pod that is named after the pod's UID. So groups outlive
// atoll as the shims do, a group ends with its last pod, and no manifest can choose a group. The shim's start
// (scripts/bundle/shim) keeps its address in the file. A pod without a file gets its own shim.
package shimgroups

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/apimachinery/pkg/util/wait"
	informers "k8s.io/client-go/informers/core/v1"
	listers "k8s.io/client-go/listers/core/v1"

	"github.com/atollhq/atoll/internal/contract/owner"
)

// cacheLag is how long a pod waits to appear in the node's cache, which is apart from the kubelet's.
const cacheLag = 500 * time.Millisecond

// Groups assigns the pods of one node to shims.
type Groups struct {
	dir        string
	pods       listers.PodLister
	namespaces listers.NamespaceLister
	synced     func() bool
	mu         sync.Mutex // guards dir
}

// New must be called before the informers start. The shim looks for the groups beside containerd's socket.
func New(containerdSocket string, core informers.Interface) *Groups {
	return &Groups{
		dir:  filepath.Join(filepath.Dir(containerdSocket), "shim-groups"),
		pods: core.Pods().Lister(), namespaces: core.Namespaces().Lister(), synced: core.Pods().Informer().HasSynced,
	}
}

// Assign puts a pod into a group, before its sandbox starts. A pod that stays unknown, such as a static one, gets none.
func (g *Groups) Assign(ctx context.Context, uid types.UID) error {
	var pod *corev1.Pod
	unknown := wait.PollUntilContextTimeout(ctx, 20*time.Millisecond, cacheLag, true, func(context.Context) (bool, error) {
		pod = g.livePods()[uid]
		if pod == nil || !g.synced() {
			return false, nil
		}
		_, err := g.namespaces.Get(pod.Namespace) // a team's pod would otherwise count as the platform's
		return err == nil, nil
	})
	if unknown != nil || !mayShare(pod) {
		return nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	groups, err := g.without(uid)
	if err != nil {
		return fmt.Errorf("read the shim groups: %w", err)
	}
	member := choose(pod, groups, owner.TeamsIn(g.namespaces))
	if member == nil {
		return os.WriteFile(g.file(uid), nil, 0o600)
	}
	return os.Link(g.file(member.UID), g.file(uid))
}

func (g *Groups) file(uid types.UID) string { return filepath.Join(g.dir, string(uid)) }

func (g *Groups) livePods() map[types.UID]*corev1.Pod {
	all, _ := g.pods.List(labels.Everything()) // listing a cache does not fail
	live := make(map[types.UID]*corev1.Pod, len(all))
	for _, pod := range all {
		if pod.Status.Phase != corev1.PodFailed && pod.Status.Phase != corev1.PodSucceeded {
			live[pod.UID] = pod
		}
	}
	return live
}

// without removes one pod and all that have ended, and returns the remaining groups by inode.
func (g *Groups) without(removed types.UID) (map[uint64][]*corev1.Pod, error) {
	err := os.MkdirAll(g.dir, 0o700)
	if err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(g.dir)
	if err != nil {
		return nil, err
	}
	live, groups := g.livePods(), map[uint64][]*corev1.Pod{}
	for _, entry := range entries {
		uid := types.UID(entry.Name())
		if uid == removed || live[uid] == nil {
			err = os.Remove(g.file(uid))
		} else {
			var stat unix.Stat_t
			err = unix.Stat(g.file(uid), &stat)
			groups[stat.Ino] = append(groups[stat.Ino], live[uid])
		}
		if err != nil {
			return nil, err
		}
	}
	return groups, nil
}
