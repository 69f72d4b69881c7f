package hostnet

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/containernetworking/cni/libcni"
	"github.com/containernetworking/cni/pkg/invoke"

	"github.com/atollhq/atoll/pkg/network/hostnet/ruleset"
)

// hostPortTable is shared with other runtimes that use portmap, so it is never deleted. portmap gives each rule of a
// sandbox the sandbox's ID as its comment, and rewrites the chains that lead to those rules at every call.
const hostPortTable = "cni_hostport"

// repairHostPorts adds a pod's rules anew before it deletes the old ones, so that a port that works is not interrupted.
func (p *podKeeper) repairHostPorts(ctx context.Context) ([]string, error) {
	table := IP(hostPortTable)
	w := p.writes(table)
	p.tampered = p.tampered || w.foreign != 0 || w.lost
	// A sandbox that was complete before the rules were read must have rules. A rule whose sandbox is unknown
	// afterwards is stale.
	before, errBefore := p.sandboxes()
	rules, errRules := p.rules.Rules(table)
	after, errAfter := p.sandboxes()
	if err := cmp.Or(errBefore, errRules, errAfter); err != nil {
		return nil, err
	}
	var r result
	renewed := map[string]bool{}
	for id, s := range before {
		if s == nil || !s.hostPorts() || (!p.tampered && mapped(rules, id)) {
			continue
		}
		running, err := p.running(ctx, s)
		if running {
			err = p.mapPorts(ctx, s)
			renewed[id] = err == nil
		}
		if running || err != nil {
			r.add("the hostPorts of "+s.String(), err)
		}
	}
	var script strings.Builder
	for _, rule := range rules {
		_, known := after[rule.Comment]
		stray := (p.tampered && rule.Comment == "") || (!known && rule.Mentions(p.podRange))
		if (stray || renewed[rule.Comment]) && slices.Contains([]string{"hostports", "hostip_hostports", "masquerading"}, rule.Chain) {
			fmt.Fprintf(&script, "delete rule %s %s handle %d\n", table, rule.Chain, rule.Handle)
		}
	}
	if len(r.repaired) > 0 {
		for _, chain := range []string{"prerouting", "output", "masquerading"} {
			fmt.Fprintf(&script, "add chain %s %s { policy accept; }\n", table, chain)
		}
	}
	if script.Len() > 0 {
		r.fault = cmp.Or(r.fault, nft(ctx, script.String()))
	}
	p.tampered = p.tampered && r.fault != nil
	return r.repaired, r.fault
}

// mapped does not count a sandbox's translations, because portmap skips those for IPv6 host addresses.
func mapped(rules []ruleset.Rule, id string) bool {
	for chain, comment := range map[string]string{"prerouting": "", "output": "", "masquerading": id} {
		if !slices.ContainsFunc(rules, func(r ruleset.Rule) bool { return r.Chain == chain && r.Comment == comment }) {
			return false
		}
	}
	return true
}

// mapPorts calls portmap as containerd did when the pod started.
func (p Pods) mapPorts(ctx context.Context, s *sandbox) error {
	list, err := libcni.ConfListFromBytes(s.Config)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(list.Plugins, func(c *libcni.PluginConfig) bool { return c.Network.Type == "portmap" })
	if i < 0 {
		return errors.New("the pod's CNI configuration lacks portmap")
	}
	config, err := libcni.InjectConf(list.Plugins[i], map[string]any{
		"name": list.Name, "cniVersion": list.CNIVersion, "prevResult": s.Result,
		"runtimeConfig": map[string][]json.RawMessage{"portMappings": s.CapabilityArgs.PortMappings},
	})
	if err != nil {
		return err
	}
	args := &invoke.Args{Command: "ADD", ContainerID: s.ID, NetNS: s.NetNS, IfName: s.IfName, Path: p.PluginDir}
	return invoke.ExecPluginWithoutResult(ctx, filepath.Join(p.PluginDir, "portmap"), config.Bytes, args, nil)
}
