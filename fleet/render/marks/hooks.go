package marks

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
)

const argoHook = "argocd.argoproj.io/hook"

// eventsByName has the hook events of both tools, in lower case. An entry without events is never installed.
var eventsByName = map[string][]wire.HookEvent{
	"presync": {wire.PreInstall, wire.PreUpgrade},
	// Argo CD runs a Sync hook beside the apply. The hook may need the app's ConfigMaps, so it cannot run before.
	"sync":       {wire.PostInstall, wire.PostUpgrade},
	"postsync":   {wire.PostInstall, wire.PostUpgrade},
	"syncfail":   {wire.PostRollback},
	"predelete":  {wire.PreDelete},
	"postdelete": {wire.PostDelete},
	"skip":       nil,

	"pre-install": {wire.PreInstall}, "post-install": {wire.PostInstall},
	"pre-upgrade": {wire.PreUpgrade}, "post-upgrade": {wire.PostUpgrade},
	"pre-rollback": {wire.PreRollback}, "post-rollback": {wire.PostRollback},
	"pre-delete": {wire.PreDelete}, "post-delete": {wire.PostDelete},
	"test": nil, "test-success": nil, "test-failure": nil,
}

var policiesByName = map[string]wire.HookDeletePolicy{
	"beforehookcreation": wire.BeforeHookCreation, "hooksucceeded": wire.HookSucceeded, "hookfailed": wire.HookFailed,
}

// syncWeight puts Sync hooks before the PostSync hooks of any wave, with which they share their events.
const syncWeight = -1_000_000

// IsSyncHook reports whether Argo CD runs an object only beside the apply.
func IsSyncHook(object wire.Manifest) bool {
	return valueOf(object, wire.HookAnnotation) == "" && strings.EqualFold(valueOf(object, argoHook), "Sync")
}

// Hook is an object that is annotated as a hook of Argo CD or Helm.
type Hook struct {
	Mark
	Spec wire.Hook // without Object
}

// HookOf returns nil for an ordinary object. Helm's annotation wins over Argo CD's, because public charts carry both.
// An event that neither tool knows makes no hook, as in Argo CD.
func HookOf(object wire.Manifest) *Hook {
	key := argoHook
	if valueOf(object, wire.HookAnnotation) != "" {
		key = wire.HookAnnotation
	}
	h, known := &Hook{Mark: Mark{key, valueOf(object, key)}}, false
	for _, name := range listAt(object, key) {
		events, isEvent := eventsByName[strings.ToLower(name)]
		h.Spec.Events, known = append(h.Spec.Events, events...), known || isEvent
	}
	if !known {
		return nil
	}
	slices.Sort(h.Spec.Events)
	h.Spec.Events = slices.Compact(h.Spec.Events)
	h.Spec.Weight, _ = strconv.Atoi(cmp.Or(valueOf(object, key+"-weight"), valueOf(object, SyncWave))) // both tools take 0
	if IsSyncHook(object) {
		h.Spec.Weight += syncWeight
	}
	for _, name := range listAt(object, key+"-delete-policy") {
		if policy := policiesByName[strings.ToLower(strings.ReplaceAll(name, "-", ""))]; policy != "" {
			h.Spec.Delete = append(h.Spec.Delete, policy)
		}
	}
	return h
}

// RunsAtInstall reports whether the hook's own tool would create the object when it installs or upgrades the app.
func (h *Hook) RunsAtInstall() bool {
	return slices.ContainsFunc(h.Spec.Events, func(e wire.HookEvent) bool {
		return slices.Contains([]wire.HookEvent{wire.PreInstall, wire.PostInstall, wire.PreUpgrade, wire.PostUpgrade}, e)
	})
}
