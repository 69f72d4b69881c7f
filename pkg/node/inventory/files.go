package inventory

import (
	"slices"
	"strings"
)

// Files returns the whole list.
func Files() []Entry { return slices.Concat(irreplaceable(), rebuilt()) }

func irreplaceable() []Entry {
	entry := func(patterns, content, remedy string) Entry {
		return Entry{strings.Fields(patterns), Irreplaceable, content, remedy}
	}
	const (
		again   = "Write it again"
		replace = "[Replace the server](../site/replace-node.md), or [restore](../site/backup-restore.md) a lone one"
	)
	return []Entry{
		entry("/etc/atoll", "Your [settings](config.md) in `config.yaml` and `config.yaml.d`, [`registries.yaml`](../install/air-gap.md#use-a-registry-mirror), "+
			"[CoreDNS additions](../site/settings.md#dns) in `dns`, and the installer's `install.conf` and `hub-ca.crt`", again),
		entry("/usr/local/bin/atoll* /etc/systemd/system/atoll*", "The binary, its service, and in `atoll.service.env` the tokens given to the installer. "+
			"An encrypted node keeps those in `/etc/atoll`", "Run the installer again"),
		entry("server/manifests agent/pod-manifests agent/volume-plugins agent/etc/containerd/config.d",
			"Your [manifests](../site/operate.md#apply-manifests-without-a-hub), static pods, volume plugins and additions to containerd's configuration", again),
		entry("agent/images", "Your [image archives](../install/air-gap.md)", "Copy it again. Loaded images stay"),
		entry("storage", "[Local volumes](../site/storage.md)", "Restore a [backup](../site/volume-backups.md)"),
		entry("volumes", "This node's copies of [replicated volumes](../site/replicated-volumes.md)", "Other servers repair a copy. For the last one, restore a backup"),
		entry("/var/lib/kubelet/pods/*/volumes/kubernetes.io~empty-dir", "`emptyDir` volumes", "Delete the pod"),
		entry("server/db", "The [datastore](datastore.md): `state.db` (SQLite) and `log` (Raft)", "Other servers repair it. Restore a lone server"),
		entry("server/box", "The server's key, and its record of the site's formation", replace),
		entry("server/tls server/cred/encryption-config.json", "The site's CAs, and its keys for service accounts and Secrets",
			"Copy it from another server, or restore a lone one"),
		entry("server/site-token server/token server/agent-token server/former-tokens", "The tokens with which servers and agents join", "Copy it from another server"),
		entry("agent/cred/node-password* agent/etc/node-id", "Proof of the node's name, and the suffix of `--with-node-id`", "Delete the Node, which then joins again"),
		entry("agent/cred/rekey-*", "The keys of a rekey", "Replace the node"),
		entry("server/snapshots", "[Snapshots](../site/backup-restore.md)", "Use another one"),
		entry("server/began-alone server/had-peers server/etc/vip agent/etc/no-transit retired",
			"Decisions: the site began with one server, or has had more; its virtual IP; the node does not [route](../site/networking.md#routing-between-lans), "+
				"or is [retired](../site/retire-node.md)", "The node decides as if it had none"),
		entry(".restoring* server/restore* server/recover* upgrade agent/host-update.json", "A restore, recovery, upgrade or host update in progress, and the previous binary",
			"Start the operation again"),
		entry("server.before-restore-* server/db-given-up-of-*", "Data that a restore or a recovery has set aside", "The node does not read it"),
		entry("/var/lib/atoll.vault", "The wrapped keys of an [encrypted disk](../site/encryption.md#what-is-encrypted), and the directories that are mounted from there",
			"Replace the node"),
	}
}

func rebuilt() []Entry {
	entry := func(patterns, content, source string) Entry {
		return Entry{strings.Fields(patterns), Rebuilt, content, source}
	}
	const (
		settings = "The settings"
		api      = "The Kubernetes API"
		empty    = "Starts empty"
		runtime  = "agent/containerd/"
	)
	return []Entry{
		entry("data", "The bundled programs", "The binary"),
		entry(runtime+"io.containerd.metadata.v1.bolt "+runtime+"io.containerd.snapshotter.v1.*/metadata.*", "containerd's databases",
			"[The images on disk](../site/power-cuts.md#a-damaged-runtime-database)"),
		entry(runtime+"io.containerd.content.v1.content "+runtime+"io.containerd.snapshotter.v1.*/snapshots", "Images, their unpacked layers, and containers' own files",
			"[Archives, neighbours and the hub](../site/power-cuts.md#damaged-images)"),
		entry(runtime+"image-catalog.json "+runtime+"loaded-images.json", "The images' names, and the archives that were loaded", "containerd, and the archives"),
		entry(runtime+"staged-images.json "+runtime+"downloads", "The [images assigned to this node](../site/images.md), and partial downloads", "The leader and the hub"),
		entry(runtime+"io.containerd.grpc.v1.* "+runtime+"io.containerd.runtime.* "+runtime+"io.containerd.sandbox.* /var/lib/cni/results",
			"The state of containers and of their networks", "Pods start again"),
		entry("/var/lib/kubelet/*_state /var/lib/kubelet/device-plugins /var/lib/kubelet/image_manager /var/lib/kubelet/plugins* /var/lib/kubelet/pods",
			"The kubelet's checkpoints, and pods' files. The path is fixed, because CSI drivers and monitoring expect it", api),
		entry("agent/pod-addresses.json agent/devices.json", "The address reserved for each pod, and the [device](../site/usb-devices.md) of each claim", api),
		entry("agent/ingress", "The ingress proxy's last routes, including TLS keys and password hashes, and its [logs](../site/ingress.md#logs)", api),
		entry("agent/etc/site-settings.json agent/etc/kubernetes.json agent/etc/cluster.json server/cred/snapshot.key server/db/member.json",
			"Copies of the site's settings, Kubernetes version, address ranges, snapshot key and members", "The datastore"),
		entry("server/tls/*.pem* server/box/identity.crt agent/tls", "Certificates", "The CAs. An agent joins again with its token"),
		entry("/etc/atoll/kubeconfig.yaml server/cred/*.kubeconfig agent/cred/*.kubeconfig", "Kubeconfigs; the first is the administrator's, with mode 0600", "The certificates"),
		entry("agent/etc/kubelet.yaml agent/etc/cni agent/etc/flannel agent/etc/dns agent/etc/resolv.conf agent/etc/containerd agent/etc/containerd/config.d/registries.toml "+
			"server/etc/admission.yaml server/etc/audit-policy.yaml /etc/protocols", "Generated configuration. atoll writes `/etc/protocols` only if the host has none", settings),
		entry("agent/etc/node-name agent/etc/address agent/etc/interface agent/cred/last-known-time server/quorum-contact.json",
			"The node's last name, address, interface, time and contact with a quorum", "The machine as it is now"),
		entry("/etc/atoll/last-data-dir", "Where the node last had its data, so that it [waits for a missing disk](../site/storage.md#when-the-data-is-missing)", settings),
		entry("server/box/boxes.json agent/etc/boxes.json", "Where the servers were last seen", "Discovery"),
		entry("agent/wireguard.key server/cred/disk-id", "The node's key for [WireGuard](../site/networking.md#encrypt-pod-traffic), and the name of its disk", "Generated anew"),
		entry("server/hub", "The site's identity at the hub, and its releases", "The datastore and the hub"),
		entry("server/backups", "A cache for [volume backups](../site/volume-backups.md), 0.2 % of their data", "The backups"),
		entry("agent/telemetry", "[Metrics, logs](../fleet/telemetry.md) and [MQTT messages](../site/mqtt.md) that have not been sent yet", empty),
		entry("server/logs agent/logs", "The API's [`audit.log`](../fleet/audit-logs.md); [`sessions.log`](../fleet/shells-and-tunnels.md) and "+
			"[`services.log`](../fleet/services-between-sites.md#audit), at most four files of 10 MB each; [`host-update.log`](../fleet/host-updates.md)", empty),
		entry(runtime+"containerd.log* volumes/replicator.log* /var/log/pods", "The logs of containerd (rotated at 16 MiB), the replicator and pods", empty),
		entry(runtime+"reserve server/db/reserve", "Space that the node releases on a [full disk](../site/preemption.md)", "Allocated again"),
		entry(".disk-check volumes/.disk-check agent/running", "A block that [proves that the disk works](../site/sick-servers.md), and a mark by which a boot "+
			"[notices a reset](../site/hardware.md#watchdog)", "Written again"),
	}
}
