package team

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api"
	volumeapi "github.com/atollhq/atoll/internal/contract/volume/api"
)

// rule limits the values at one path. The admission policy and Check both follow from the same rules, and all patterns
// are RE2, which Go and CEL share. A pattern must match the whole text.
type rule struct {
	kinds string // separated by spaces; empty: all
	// path is separated by dots. "*" stands for each item of a list, and a leading "pod" for the Pod or pod template.
	path string
	// keys, if set, means that path leads to a map, and selects its entries. except leaves some of those out.
	keys, except string
	// serviceType, if set, limits the rule to Services of that type.
	serviceType string
	// allow matches the valid values, and a missing one is "". Without allow and deny, no value is valid.
	allow, deny string
	// ownNamespace, in place of allow, accepts the object's namespace and no value.
	ownNamespace bool
	required     bool // the list in path must have an item
	// kept lets an update keep a value that the site, a restore or the platform has set.
	kept bool
	// served matches further values that only an update may have, and only if the object had them at this path before.
	// Check cannot know the site's object, and accepts them.
	served    string
	text, try string
}

const (
	templateKinds = "CronJob DaemonSet Deployment Job ReplicaSet StatefulSet"
	podKinds      = templateKinds + " Pod"
	routeKinds    = "GRPCRoute HTTPRoute"

	atollKeys = `([^/]*\.)?atoll\.dev/.*`
	// teamKeys are atoll's labels and annotations that affect only the team's own objects. Any other key is refused, so
	// a new key stays closed to teams until it is listed here. A site's spec.networks decides which namespaces may use
	// atoll.dev/network.
	teamKeys = `telemetry\.atoll\.dev/(keep|logs|path|port)|` +
		`atoll\.dev/(auto-renewed|migrate-to|needed-to-trade|network|overflow-above|overflow-service|tls-secret|when-cut-off)|` +
		`fleet\.atoll\.dev/(app|changed-at|clear-text|config|drift|empty-volume|force|health|hook-run|local-data|prune|` +
		`restart-on-config-change|schema|team|unpinned|variables)`

	askPlatform = "remove it, or ask the platform team to provide it in one of its apps"
	notForTeams = "is not available to teams"
	noDevice    = "asks for a device, which " + notForTeams
)

func rulesOf(t *api.Team) []rule {
	return slices.Concat(serviceRules(t), hostRules(t), podRules(), objectRules())
}

func serviceRules(t *api.Team) []rule {
	ports := portsOf(t)
	text := "is not a port of team " + t.Name + has(ports)
	const try = "use a Service of type ClusterIP, or ask the platform team for the port"
	return []rule{
		{kinds: "Service", path: "spec.ports.*.port", serviceType: "LoadBalancer", allow: oneOf(ports), text: text, try: try},
		{kinds: "Service", path: "spec.ports.*.nodePort", serviceType: "NodePort", allow: oneOf(ports), text: text, try: try},
		{kinds: "Service", path: "spec.externalIPs", text: "would take traffic for any address", try: "use type LoadBalancer"},
		{kinds: "Service", path: "spec.type", deny: "ExternalName",
			text: "ExternalName would let the ingress proxy reach any address", try: "let the app use the external name itself"},
	}
}

func podRules() []rule {
	rules := []rule{
		{path: "pod.spec.priorityClassName", text: "would let the pod displace those of others", try: "remove it"},
		{path: "pod.spec.nodeName", text: "would bypass the scheduler", try: "use nodeSelector"},
		{path: "pod.spec.runtimeClassName", text: notForTeams, try: askPlatform},
		{path: "pod.spec.resourceClaims", text: noDevice, try: askPlatform},
		{path: "pod.spec.schedulingGroup", text: "would give the pod the priority and the devices of a PodGroup", try: "remove it"},
		{path: "pod.spec.evictionResponders", text: "would delay a node's drain", try: "remove it"},
		{path: "pod.spec.volumes.*.csi", text: notForTeams, try: "use a PersistentVolumeClaim"},
		{path: "pod.spec.volumes.*.ephemeral", text: notForTeams, try: "use emptyDir or a PersistentVolumeClaim"},
		{path: "pod.metadata.finalizers", text: "would block a node's drain", try: "remove it"},
		{path: "pod.spec.terminationGracePeriodSeconds", allow: `[12]?\d{0,3}|3[0-5]\d\d|3600`,
			text: "would delay a node's drain by more than an hour", try: "set at most 3600"},
	}
	for _, at := range []string{"", "containers.*.", "initContainers.*."} {
		for _, amounts := range []string{"limits", "requests"} { // Kubernetes accepts a request alone for this resource
			rules = append(rules, rule{path: "pod.spec." + at + "resources." + amounts, keys: `deviceclass\.resource\.kubernetes\.io/.*`,
				text: noDevice, try: askPlatform})
		}
	}
	for i := range rules {
		rules[i].kinds, rules[i].kept = podKinds, true
	}
	return append(rules, rule{kinds: "CronJob Deployment Job Pod ReplicaSet StatefulSet", path: "pod.spec.tolerations.*.key", kept: true,
		deny: `|node\.kubernetes\.io/unschedulable`, text: "would bring the pod back to a node that is drained", try: "name the taints to tolerate"})
}

func objectRules() []rule {
	const drain, budget = "would block a node's drain", "set maxUnavailable: 1"
	// A subject from elsewhere would keep its rights after the team has lost the namespace.
	const subject = "must be a ServiceAccount in the binding's namespace"
	const egress, noEgress = "would widen the team's isolation, because policies add up",
		"keep only the Ingress part; most charts turn the policy off with the value networkPolicy.enabled: false"
	rules := []rule{
		{kinds: "CronJob", path: "spec.jobTemplate.spec.scheduling.resourceClaims", kept: true, text: noDevice, try: askPlatform},
		{kinds: "Job", path: "spec.scheduling.resourceClaims", kept: true, text: noDevice, try: askPlatform},
		{kinds: "NetworkPolicy", path: "spec.egress", text: egress, try: noEgress},
		{kinds: "PodDisruptionBudget", path: "spec.maxUnavailable", deny: "0+%?", text: drain, try: budget},
		{kinds: "PodDisruptionBudget", path: "spec.minAvailable", deny: "100%", text: drain, try: budget},
		{kinds: "RoleBinding", path: "roleRef.kind", allow: "Role", text: "must be Role", try: "bind a Role of the app"},
		{kinds: "RoleBinding", path: "subjects.*.kind", allow: "ServiceAccount", text: subject, try: "remove the subject"},
		{kinds: "RoleBinding", path: "subjects.*.namespace", ownNamespace: true, text: subject, try: "remove the subject"},
		{kinds: "VolumeSnapshot", path: "spec.source.volumeSnapshotContentName", text: notForTeams, try: "name a claim as the source"},
	}
	for _, claim := range [][2]string{{"PersistentVolumeClaim", ""}, {"StatefulSet", "spec.volumeClaimTemplates.*."}} {
		kind, at := claim[0], claim[1]
		rules = append(rules,
			rule{kinds: kind, path: at + "spec.storageClassName", deny: "|" + localClass + "|" + volumeapi.AutomaticClass, kept: true,
				text: "must name a class that limits a volume's size, which the default class and " + localClass + " do not",
				try:  "set storageClassName: replicated"},
			rule{kinds: kind, path: at + "spec.volumeName", kept: true, text: "could take another app's volume", try: "remove it"})
	}
	const reserved = "has a key of atoll or Kubernetes that " + notForTeams
	// The policy does not judge what a controller creates, so the metadata of each template needs the rules too.
	podTemplate, jobTemplate := [2]string{templateKinds, "pod."}, [2]string{"CronJob", "spec.jobTemplate."}
	for _, meta := range [][2]string{{"", ""}, podTemplate, jobTemplate, {"StatefulSet", "spec.volumeClaimTemplates.*."}} {
		kinds, at := meta[0], meta[1]+"metadata."
		rules = append(rules,
			rule{kinds: kinds, path: at + "labels", keys: atollKeys, except: teamKeys, kept: true, text: reserved, try: askPlatform},
			rule{kinds: kinds, path: at + "annotations", keys: atollKeys + `|volume\.beta\.kubernetes\.io/storage-class`,
				except: teamKeys + `|fleet\.atoll\.dev/run`, kept: true, text: reserved, try: askPlatform})
	}
	for _, meta := range [][2]string{{podKinds, ""}, podTemplate, jobTemplate} {
		rules = append(rules, rule{kinds: meta[0], path: meta[1] + "metadata.labels", keys: `atoll\.dev/needed-to-trade`, allow: "false",
			text: "would let one team decide whether the shop can trade",
			try:  "remove it, and ask the platform team for a trade check of the app"})
	}
	return append(rules, rule{path: "metadata.annotations", keys: `atoll\.dev/overflow-service`, allow: `[-a-z0-9]*(:[-a-z0-9]+)?`,
		text: "must name a Service in the same namespace", try: "give only its name"})
}

// oneOf matches any of the texts, and nothing if there is none.
func oneOf(texts []string) string {
	var quoted []string
	for _, text := range texts {
		quoted = append(quoted, regexp.QuoteMeta(text))
	}
	return cmp.Or(strings.Join(quoted, "|"), `[^\s\S]`)
}

func whole(pattern string) string { return "^(?:" + pattern + ")$" }

func has(granted []string) string {
	const most = 4
	if len(granted) > most {
		granted = append(granted[:most:most], "...")
	}
	return " (" + cmp.Or(strings.Join(granted, ", "), "which has none") + ")"
}

func (r rule) covers(kind string) bool {
	return r.kinds == "" || slices.Contains(strings.Fields(r.kinds), kind)
}
