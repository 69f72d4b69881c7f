package endpoints

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/kubectl/pkg/util/podutils"

	"github.com/atollhq/atoll/internal/retry"
)

// Port is the TCP port, on a node's address in the pod network, at which the node reports its pods to other nodes.
const Port = 10267

const (
	probeEvery = time.Second
	// probeTimeout leaves room for one retransmitted SYN.
	probeTimeout   = 1500 * time.Millisecond
	kubeletTimeout = time.Second
	maxReportBytes = 1 << 20 // about 10,000 pods
)

// gatewayOf returns a node's own address in the pod network, or the zero address. Probing that address tests the route
// that pod traffic takes, and a foreign host with a dead node's LAN address does not answer for it.
func gatewayOf(node *corev1.Node) netip.Addr {
	cidr, err := netip.ParsePrefix(node.Spec.PodCIDR)
	if err != nil {
		return netip.Addr{}
	}
	return cidr.Masked().Addr().Next()
}

// observe probes all nodes once and returns the successor of last.
func (v *View) observe(ctx context.Context, last observation) observation {
	nodes, _ := v.nodes.List(labels.Everything()) // listers do not fail
	var own netip.Addr
	if self, err := v.nodes.Get(v.cfg.NodeName); err == nil {
		own = gatewayOf(self)
	}
	var (
		wg   sync.WaitGroup
		mu   sync.Mutex
		next = observation{}
	)
	for _, node := range nodes {
		if peer := gatewayOf(node); node.Name != v.cfg.NodeName && peer.IsValid() && own.IsValid() {
			wg.Go(func() {
				alive, r := probe(ctx, own, netip.AddrPortFrom(peer, v.port))
				mu.Lock()
				defer mu.Unlock()
				next[node.Name] = last[node.Name].next(alive, r)
			})
		}
	}
	wg.Wait()
	next[v.cfg.NodeName] = last[v.cfg.NodeName].next(true, v.ownReport(ctx))
	return next
}

// probe fetches a node's report. The node is alive if its kernel answers, because pods outlive the atoll process.
func probe(ctx context.Context, from netip.Addr, to netip.AddrPort) (alive bool, r *report) {
	// Host firewalls are set up to trust the pod range, so the source address is taken from it.
	dialer := net.Dialer{Timeout: probeTimeout, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(from, 0))}
	conn, err := dialer.DialContext(ctx, "tcp", to.String())
	if err != nil {
		// EADDRNOTAVAIL: this node's own address is not up yet, which says nothing about the other.
		return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.EADDRNOTAVAIL), nil
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))
	return true, parseReport(conn)
}

// parseReport returns nil for anything but a report of this version.
func parseReport(from io.Reader) *report {
	var r report
	if err := json.NewDecoder(io.LimitReader(from, maxReportBytes)).Decode(&r); err != nil || r.Version != reportVersion {
		return nil
	}
	return &r
}

// localReports asks the kubelet at most twice per probeEvery, however many nodes probe this one.
type localReports struct {
	mu     sync.Mutex
	report *report
	taken  time.Time
}

// ownReport returns nil if the kernel's routes cannot be read.
func (v *View) ownReport(ctx context.Context) *report {
	v.local.mu.Lock()
	defer v.local.mu.Unlock()
	if time.Since(v.local.taken) < probeEvery/2 {
		return v.local.report
	}
	ctx, cancel := context.WithTimeout(ctx, kubeletTimeout)
	defer cancel()
	pods, kubeletErr := v.cfg.LocalPods(ctx)
	v.mu.Lock()
	v.kubeletErr = kubeletErr
	v.mu.Unlock()
	v.local.report, v.local.taken = nil, time.Now()
	inUse, err := v.cfg.Sandboxes()
	if err != nil {
		v.log.Debug("sandboxes not listed", "err", err)
		return nil
	}
	r := &report{Version: reportVersion, Sandboxes: slices.Collect(maps.Keys(inUse)), Pods: map[types.UID]podState{}}
	paused := v.cfg.Paused()
	for _, pod := range pods {
		var state podState
		if pod.Status.Phase != corev1.PodSucceeded && pod.Status.Phase != corev1.PodFailed {
			state.Address, _ = netip.ParseAddr(pod.Status.PodIP)
			state.Ready = podutils.IsPodReady(pod) && !slices.Contains(paused, pod.UID)
		}
		r.Pods[pod.UID] = state
	}
	v.local.report = r
	return r
}

// serveReports answers other nodes until ctx ends. It also runs while writes work here, since another node may be the
// one that cannot write. A failure is only reported: routing on this node does not depend on the listener.
func (v *View) serveReports(ctx context.Context) {
	for {
		err := v.listen(ctx)
		if ctx.Err() != nil {
			return
		}
		v.noteListener(err)
		if !retry.Sleep(ctx, 10*time.Second) {
			return
		}
	}
}

func (v *View) noteListener(err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.listenErr = err
}

func (v *View) listen(ctx context.Context) error {
	own, err := v.cfg.Gateway(ctx)
	if err != nil {
		return err
	}
	listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(own, v.port)))
	if err != nil {
		return err
	}
	defer listener.Close()
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	v.noteListener(nil)
	for {
		conn, err := listener.AcceptTCP()
		if err != nil {
			return fmt.Errorf("accept other nodes: %w", err)
		}
		// One at a time: a report fits into the socket's buffer, and nothing is read from the peer.
		if v.isNode(conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()) {
			r := v.ownReport(ctx)
			_ = conn.SetDeadline(time.Now().Add(probeTimeout))
			_ = json.NewEncoder(conn).Encode(r) // the peer keeps the previous report
		}
		_ = conn.Close()
	}
}

// isNode keeps pods, which can reach the port too, from listing their neighbours.
func (v *View) isNode(addr netip.Addr) bool {
	nodes, _ := v.nodes.List(labels.Everything())
	return slices.ContainsFunc(nodes, func(node *corev1.Node) bool { return gatewayOf(node) == addr })
}
