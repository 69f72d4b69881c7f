package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/atollhq/atoll/pkg/failover/fitness/unfit"
	"github.com/atollhq/atoll/pkg/network/peers"
	"github.com/atollhq/atoll/pkg/volume/catalog"
	"github.com/atollhq/atoll/pkg/volume/control"
	"github.com/atollhq/atoll/pkg/volume/ext4"
	"github.com/atollhq/atoll/pkg/volume/placement"
	"github.com/atollhq/atoll/pkg/volume/report"
	"github.com/atollhq/atoll/pkg/volume/supervisor"
)

const (
	reportTimeout  = 2 * time.Second
	maxReportBytes = 8 << 20
)

// local is this node's report.
func (c *Controller) local() (report.Node, error) {
	state := c.replicator.State()
	if !state.Known {
		return report.Node{}, errors.New("the state of the replicator is not known yet")
	}
	disk, err := ext4.Stat(c.cfg.Dir)
	for dir := c.cfg.Dir; errors.Is(err, fs.ErrNotExist) && dir != filepath.Dir(dir); { // before the first volume
		dir = filepath.Dir(dir)
		disk, err = ext4.Stat(dir)
	}
	if err != nil {
		return report.Node{}, err
	}
	out := report.Node{FreeBytes: disk.AvailableBytes, TotalBytes: disk.TotalBytes, Volumes: map[string]report.Volume{}}
	out.NoDriver = c.noDriver.Load()
	attached := false
	for id, v := range state.Volumes {
		v.Stalled = v.Stalled || (v.Attachment != "" && state.Unresponsive)
		out.Volumes[id], attached = report.Volume{Volume: v, Failure: c.failure(id), Usage: c.lastMeasured(id)}, attached || v.Attachment != ""
	}
	if !attached {
		return out, nil
	}
	mounts, err := c.replicator.Mounts()
	for _, m := range mounts {
		v, ok := out.Volumes[m.Volume]
		if !ok || v.FileSystemBytes > 0 {
			continue
		}
		if m.Damaged {
			v.Failure = &control.Error{
				Message: "its file system has errors and is read-only",
				Remedy:  "nothing: its pods are replaced and the file system is checked; if this lasts, stop the pods that use the volume",
			}
		} else if !m.Broken && v.Engine != nil {
			// A directory that has just been unmounted shows the node's disk, which is larger than any volume on it.
			if usage, err := ext4.Stat(m.Dir); err == nil && usage.TotalBytes <= v.Engine.Size {
				v.Usage, v.FileSystemBytes, v.NearlyFull = usageOf(usage), usage.UsedBytes, usage.AvailableBytes < usage.TotalBytes/10
			}
		}
		out.Volumes[m.Volume] = v
	}
	return out, err
}

// awaitLocal bridges the moment in which the replicator starts or stops, and this node has no report.
func (c *Controller) awaitLocal(ctx context.Context, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, _ = c.replicator.Await(ctx, func(s supervisor.State) bool { return s.Known }) // local reports the rest
}

// ServeReport answers another server's request for this one's report.
func (c *Controller) ServeReport(w http.ResponseWriter, r *http.Request) {
	c.awaitLocal(r.Context(), reportTimeout/2)
	own, err := c.local()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(own) // the asker notices a short answer
}

// refresh asks the other servers for their reports. One that does not answer has none until it does.
func (c *Controller) refresh(ctx context.Context) {
	within, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	var asking sync.WaitGroup
	for _, member := range c.cfg.Members() {
		if member.Name == c.cfg.Node {
			continue
		}
		asking.Go(func() {
			node, err := c.ask(within, member.ReportURL)
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.peers == nil {
				c.peers = report.Nodes{}
			}
			if err == nil {
				c.peers[member.Name] = node
			} else if ctx.Err() == nil {
				delete(c.peers, member.Name)
			}
		})
	}
	asking.Wait()
	c.awaitLocal(ctx, reportTimeout)
}

func (c *Controller) ask(ctx context.Context, url string) (node report.Node, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return node, err
	}
	response, err := c.cfg.Peers.Do(request)
	if err != nil {
		return node, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return node, fmt.Errorf("ask for a report: %s", response.Status)
	}
	err = json.NewDecoder(io.LimitReader(response.Body, maxReportBytes)).Decode(&node)
	return node, err
}

// observe puts together what is known of the site now, without asking anybody.
func (c *Controller) observe(view catalog.View) report.Site {
	site := report.Site{Nodes: report.Nodes{}, Quorum: c.cfg.Quorum()}
	members := c.cfg.Members()
	c.mu.Lock()
	maps.Copy(site.Nodes, c.peers)
	c.mu.Unlock()
	maps.DeleteFunc(site.Nodes, func(name string, _ report.Node) bool {
		return !slices.ContainsFunc(members, func(m Member) bool { return m.Name == name })
	})
	if own, err := c.local(); err == nil {
		site.Nodes[c.cfg.Node] = own
	}
	for _, member := range members {
		// A replacement and the server that it replaces can both be members for a moment, under one name.
		if site.Servers.Has(member.Name) {
			continue
		}
		_, answers := site.Nodes[member.Name]
		site.Servers = append(site.Servers, placement.Server{
			Name: member.Name, Liveness: c.liveness(member.Name, answers), Answers: answers, RoomBytes: site.Nodes.RoomBytes(member.Name, view),
		})
	}
	return site
}

// liveness follows the Node object, which pkg/failover marks only after every sign of life has gone.
func (c *Controller) liveness(name string, answers bool) placement.Liveness {
	node, err := c.objects.Nodes.Get(name)
	switch {
	case name == c.cfg.Node, err != nil && answers:
		return placement.Up
	case err != nil:
		return placement.Silent
	case unfit.Vacated(node):
		return placement.Out
	case !peers.Dead(node):
		return placement.Up
	case outOfService(node):
		return placement.Out
	}
	return placement.Silent
}

func outOfService(node *corev1.Node) bool {
	return slices.ContainsFunc(node.Spec.Taints, func(t corev1.Taint) bool { return t.Key == corev1.TaintNodeOutOfService })
}
