package compose

import (
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// translatedKeys are the keys whose values the translation, or compose-go before it, reads in full. A * stands for a
// name that the user chose. The items of a list have the path of the list.
func translatedKeys() []string {
	keys := []string{"name"}
	for prefix, names := range map[string]string{
		"services.*.": `build cap_add cap_drop command container_name cpus devices dns_search entrypoint env_file environment expose
			extra_hosts group_add hostname image init ipc links mem_limit mem_reservation network_mode pid platform privileged
			profiles pull_policy read_only restart scale security_opt shm_size stdin_open stop_grace_period stop_signal sysctls
			tmpfs tty user working_dir networks.*.aliases logging.driver`,
		"services.*.configs.":      "source target mode",
		"services.*.secrets.":      "source target mode",
		"services.*.depends_on.*.": "condition required restart",
		"services.*.deploy.": `mode replicas restart_policy.condition update_config.order resources.limits.cpus
			resources.limits.memory resources.reservations.cpus resources.reservations.memory`,
		"services.*.healthcheck.": "test disable interval timeout retries start_interval start_period",
		"services.*.ports.":       "target published protocol host_ip mode app_protocol",
		"services.*.volumes.":     "type source target read_only bind.create_host_path volume.nocopy volume.subpath tmpfs.size",
		"volumes.*.":              "name driver",
		"networks.*.":             "name driver",
		"configs.*.":              "name file content environment",
		"secrets.*.":              "name file environment " + types.SecretConfigXValue,
	} {
		for name := range strings.FieldsSeq(names) {
			keys = append(keys, prefix+name)
		}
	}
	return keys
}

// omittedKeys do not change what runs. Each gets a note with its reason.
func omittedKeys() map[string]string {
	const (
		labels      = "labels are read by Docker's tools, such as Traefik, and do nothing at a site"
		development = "only a developer's machine uses this"
		retries     = "Kubernetes restarts a container for ever, with a growing delay"
	)
	return map[string]string{
		"services.*.labels": labels, "services.*.label_file": labels, "services.*.deploy.labels": labels,
		"volumes.*.labels": labels, "networks.*.labels": labels, "configs.*.labels": labels, "secrets.*.labels": labels,
		"services.*.attach": development, "services.*.develop": development, "services.*.volumes.consistency": development,
		"services.*.deploy.restart_policy.delay":        retries,
		"services.*.deploy.restart_policy.max_attempts": retries,
		"services.*.deploy.restart_policy.window":       retries,
		"services.*.logging.options":                    "the kubelet rotates logs",
		"services.*.ports.name":                         "ports are named by protocol and number",
		"services.*.volumes.bind.selinux":               "no file is relabelled",
		"networks.*.attachable":                         "only Docker Swarm uses this",
	}
}

// remedies are for the untranslated keys that real projects use. For each of them, false is the default.
func remedies() map[string]string {
	const (
		address = "remove the key, and reach the service by its name; a pod has no fixed address"
		limit   = "remove the key; cpus, mem_limit and mem_reservation are translated"
		owner   = "remove the key; the file belongs to root, and mode can make it readable to others"
		content = "replace the key with `file:`"
	)
	return map[string]string{
		"services.*.networks.*.ipv4_address": address, "services.*.networks.*.ipv6_address": address,
		"services.*.networks.*.mac_address": address, "services.*.mac_address": address, "networks.*.ipam": address,
		"services.*.gpus": claimDevice, "services.*.device_cgroup_rules": claimDevice,
		"services.*.deploy.resources.reservations.devices": claimDevice,
		"services.*.cpu_shares":                            limit, "services.*.cpu_quota": limit, "services.*.cpuset": limit,
		"services.*.memswap_limit": limit, "services.*.pids_limit": limit, "services.*.oom_kill_disable": limit,
		"services.*.secrets.uid": owner, "services.*.secrets.gid": owner,
		"services.*.configs.uid": owner, "services.*.configs.gid": owner,
		"secrets.*.external": content, "configs.*.external": content,
		"services.*.ulimits":        "remove the key; containers inherit the limits of the node's atoll service",
		"services.*.dns":            "remove the key, and set dns.forwarders in the SiteSettings",
		"services.*.volumes_from":   "remove the key, and mount the same named volumes in both services",
		"services.*.external_links": "remove the key; another app's service is reached as SERVICE.NAMESPACE",
		"services.*.post_start":     "remove the key, import, and add lifecycle.postStart to the container",
		"services.*.pre_stop":       "remove the key, import, and add lifecycle.preStop to the container",
		"services.*.pre_start":      "make the step a service, and depend on it with service_completed_successfully",
		"volumes.*.external":        "remove the key to get an empty replicated volume, and load the data into that",
		"volumes.*.driver_opts":     "remove the key to get a replicated volume",
		"networks.*.external":       "remove the key; another app's service is reached as SERVICE.NAMESPACE",
		"networks.*.internal":       "remove the key, import, and add a NetworkPolicy that limits egress",
		"networks.*.enable_ipv6":    "remove the key; pods have IPv4 only",
	}
}

const removeKey = "remove the key, or reset it with `!reset` in an override file, and edit the manifests afterwards"

// checkKeys walks the parsed project, so that a key which a later Compose specification adds is refused too.
func (t *translator) checkKeys() {
	translated, omitted, remedies := translatedKeys(), omittedKeys(), remedies()
	known := slices.Concat(translated, sortedKeys(omitted))
	hasChildren := func(pattern string) bool {
		return slices.ContainsFunc(known, func(key string) bool { return strings.HasPrefix(key, pattern+".") })
	}
	var walk func(value any, at []string, pattern string)
	walk = func(value any, at []string, pattern string) {
		items, isList := value.([]any)
		fields, isMapping := value.(map[string]any)
		switch {
		case slices.Contains(translated, pattern), t.unused(at):
		case value == nil, isList && len(items) == 0, isMapping && len(fields) == 0, value == false && remedies[pattern] != "":
		case omitted[pattern] != "":
			t.note(at, strings.Join(at, "."), "left out: "+omitted[pattern])
		case isList && hasChildren(pattern):
			for _, item := range items {
				walk(item, at, pattern)
			}
		case isMapping && hasChildren(pattern):
			for name, field := range fields {
				if hasChildren(pattern + ".*") {
					walk(field, append(slices.Clip(at), name), pattern+".*")
				} else {
					walk(field, append(slices.Clip(at), name), pattern+"."+name)
				}
			}
		case strings.HasPrefix(at[len(at)-1], "x-"):
			t.note(at, strings.Join(at, "."), "an extension, read only through its anchors")
		case remedies[pattern] != "":
			t.refuse(at, "cannot be translated", remedies[pattern])
		default:
			t.refuse(at, "cannot be translated", removeKey)
		}
	}
	for name, value := range t.model {
		walk(value, []string{name}, name)
	}
}

// unused reports whether a path names a service of an inactive profile, or a resource that no active service uses.
func (t *translator) unused(at []string) bool {
	if len(at) != 2 {
		return false
	}
	var used bool
	switch name := at[1]; at[0] {
	case "services":
		_, used = t.project.Services[name]
		return !used // noteUnread names these
	case "volumes":
		_, used = t.project.Volumes[name]
	case "networks":
		_, used = t.project.Networks[name]
	case "configs":
		_, used = t.project.Configs[name]
	case "secrets":
		_, used = t.project.Secrets[name]
	}
	if !used && at[1] != "default" {
		t.note(at, strings.Join(at, "."), "left out: no imported service uses this")
	}
	return !used
}

// written returns the value of the model at a path of mappings, or nil.
func (t *translator) written(at ...string) any {
	var value any = t.model
	for _, name := range at {
		fields, _ := value.(map[string]any)
		value = fields[name]
	}
	return value
}
