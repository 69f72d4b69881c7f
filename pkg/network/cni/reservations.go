package cni

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/versioned"
)

const reservationsFormat versioned.Format = 1

// reservations is the content of the reservation file. Pods are named by the kubelet's UID.
type reservations struct {
	Last netip.Addr            `json:"last,omitzero"` // the search for a free address continues after it
	Pods map[string]netip.Addr `json:"pods"`
}

func noReservations() reservations {
	return reservations{Pods: map[string]netip.Addr{}}
}

func parseReservations(data []byte) (reservations, error) {
	if err := reservationsFormat.Check("the reservation file", data); err != nil {
		return reservations{}, err
	}
	var r reservations
	if err := json.Unmarshal(data, &r); err != nil {
		return reservations{}, err
	}
	if r.Pods == nil {
		return reservations{}, errors.New("not a reservation file")
	}
	seen := map[netip.Addr]bool{}
	for uid, addr := range r.Pods {
		if !addr.Is4() || seen[addr] {
			return reservations{}, fmt.Errorf("the address of pod %q is invalid or not unique", uid)
		}
		seen[addr] = true
	}
	return r, nil
}

// claims is what the API stores about addresses.
type claims struct {
	local     map[string]netip.Addr   // this node's unfinished pods, with the address in their status, if any
	owners    map[netip.Addr][]string // unfinished pods of any node that a status or an EndpointSlice gives it to
	mentioned map[netip.Addr]bool     // in a finished pod's status, or in an EndpointSlice that names no pod
}

func storedClaims(node string, pods []*corev1.Pod, endpoints []*discoveryv1.EndpointSlice) claims {
	c := claims{local: map[string]netip.Addr{}, owners: map[netip.Addr][]string{}, mentioned: map[netip.Addr]bool{}}
	static := map[types.UID]string{} // the kubelet knows a static pod by the hash of its file
	for _, pod := range pods {
		if pod.Spec.HostNetwork {
			continue
		}
		uid := string(pod.UID)
		if hash := pod.Annotations[corev1.MirrorPodAnnotationKey]; hash != "" {
			uid = hash
			if pod.Spec.NodeName != node { // the same file may have the same hash on every node
				uid = pod.Spec.NodeName + "/" + hash
			}
			static[pod.UID] = uid
		}
		addr, _ := netip.ParseAddr(pod.Status.PodIP) // zero while the pod has none
		if pod.Status.Phase == corev1.PodSucceeded || pod.Status.Phase == corev1.PodFailed {
			c.mentioned[addr] = true
			continue
		}
		if pod.Spec.NodeName == node {
			c.local[uid] = addr
		}
		c.owners[addr] = append(c.owners[addr], uid)
	}
	for _, slice := range endpoints {
		for _, e := range slice.Endpoints {
			for _, text := range e.Addresses {
				addr, _ := netip.ParseAddr(text)
				switch ref := e.TargetRef; {
				case ref == nil || ref.Kind != "Pod" || ref.UID == "":
					c.mentioned[addr] = true
				case static[ref.UID] != "":
					c.owners[addr] = append(c.owners[addr], static[ref.UID])
				default:
					c.owners[addr] = append(c.owners[addr], string(ref.UID))
				}
			}
		}
	}
	return c
}

// allows reports whether the stored state gives addr to no pod other than uid.
func (c claims) allows(uid string, addr netip.Addr) bool {
	return !slices.ContainsFunc(c.owners[addr], func(owner string) bool { return owner != uid })
}

// adopt reserves the addresses that the API stores for this node's pods. The API wins over the file, because traffic is
// routed by the API's addresses, and because an older version may have assigned them since the file was written.
func (r *reservations) adopt(c claims) {
	for uid, addr := range c.local {
		if addr.Is4() && r.Pods[uid] != addr && c.allows(uid, addr) {
			maps.DeleteFunc(r.Pods, func(_ string, reserved netip.Addr) bool { return reserved == addr })
			r.Pods[uid] = addr
		}
	}
}

// release drops the reservations of pods that are finished or deleted, unless keep says otherwise.
func (r *reservations) release(c claims, keep func(uid string, addr netip.Addr) bool) {
	maps.DeleteFunc(r.Pods, func(uid string, addr netip.Addr) bool {
		_, exists := c.local[uid]
		return !exists && !keep(uid, addr)
	})
}

var errExhausted = errors.New("no pod address is free")

// assign returns the pod's reserved address, or reserves a free one. inUse holds the addresses of running sandboxes.
func (r *reservations) assign(uid string, subnet netip.Prefix, c claims, inUse map[netip.Addr]bool) (netip.Addr, error) {
	usable := func(a netip.Addr) bool { return assignable(subnet, a) && !inUse[a] && c.allows(uid, a) }
	if addr := r.Pods[uid]; usable(addr) {
		return addr, nil
	}
	reserved := map[netip.Addr]bool{}
	for _, addr := range r.Pods {
		reserved[addr] = true
	}
	// Round robin, so that a released address rests for as long as possible: other nodes learn of a deletion later.
	var found netip.Addr
	addr := r.Last
	for range 1 << (32 - subnet.Bits()) {
		if addr = addr.Next(); !subnet.Contains(addr) {
			addr = subnet.Masked().Addr()
		}
		if reserved[addr] || !usable(addr) {
			continue
		}
		if !c.mentioned[addr] {
			found = addr
			break
		}
		if !found.IsValid() { // the last resort: finished Jobs must not exhaust the range
			found = addr
		}
	}
	if !found.IsValid() {
		return netip.Addr{}, remedy.Wrap(fmt.Errorf("%w in %s", errExhausted, subnet), "move pods to another node")
	}
	r.Pods[uid], r.Last = found, found
	return found, nil
}

// assignable excludes the network, gateway and broadcast addresses, as host-local does.
func assignable(subnet netip.Prefix, addr netip.Addr) bool {
	return subnet.Contains(addr) && Gateway(subnet).Less(addr) && subnet.Contains(addr.Next())
}
