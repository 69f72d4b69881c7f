// Package layout names the files, directories and sockets of a node. Nothing here touches the disk.
//
// Released binaries read and write the same locations, so a path never changes without a migration.
package layout

import (
	"path/filepath"

	"github.com/atollhq/atoll/pkg/backup/snapshot"
	"github.com/atollhq/atoll/pkg/security/pki"
)

// Fixed locations outside the data directory.
const (
	// RunDir holds sockets and state that must not survive a reboot.
	RunDir = "/run/atoll"
	// KubeletDir is fixed because CSI drivers and monitoring agents expect the kubelet there.
	KubeletDir = "/var/lib/kubelet"
	// StatusSocket is where a running node answers `atoll status`.
	StatusSocket = RunDir + "/status.sock"
	// DatastoreSocket is where a server's datastore serves the etcd API, to root only.
	DatastoreSocket = RunDir + "/kine.sock"
	// ContainerdSocket is the container runtime's endpoint.
	ContainerdSocket = RunDir + "/containerd/containerd.sock"
	// ImageSocket is the image service that the kubelet uses, in front of containerd's.
	ImageSocket = RunDir + "/images/cri.sock"
	// PolicySocket is where the CNI plugin atoll-policy requests the rules for a new pod.
	PolicySocket = RunDir + "/policy.sock"
	// IPAMSocket is where the same plugin requests the address for a new pod.
	IPAMSocket = RunDir + "/ipam.sock"
	// KubeProxyViewKubeconfig and DNSViewKubeconfig read the node's view of endpoints, and work inside atoll only.
	KubeProxyViewKubeconfig = RunDir + "/kube-proxy.kubeconfig"
	DNSViewKubeconfig       = RunDir + "/dns.kubeconfig"
)

// Paths are the files and directories of a node. The embedded paths are its certificates, keys and kubeconfigs.
type Paths struct {
	pki.Paths

	// Servers only.
	Datastore, DatastoreSocket string
	SiteToken                  string
	BeganAlone                 string // exists if this server generated the site token itself
	HadPeers                   string // exists once another server has joined such a server
	FenceReleased              string // stored beside the node's key, because the fencing promise belongs to that key
	VIP                        string // the virtual IP that the site chose
	PendingRestore             string // datastore content that `atoll snapshot restore` left for the next start
	Restored                   string // exists until the Node objects of the snapshot's servers are removed
	QuorumContact              string // until when this server's data was current
	Recovered                  string // exists from a recovery until the datastore has its record
	RecoveryRequest            string // asks the next start to recover; under RunDir, so that a reboot withdraws it
	Manifests                  string
	AuditLog, AuditPolicy      string
	Admission                  string
	HardenedAdmission          string // replaces Admission in the hardening profile; under RunDir
	Volumes                    string // the copies of replicated volumes; outside server/, which a restore replaces

	// Every node.
	Containerd, ContainerdConfig string
	ContainerdLog, ContainerdOpt string
	ContainerdImports            string // a glob
	Registries                   string
	Images, ImageRecord          string
	ImageCatalog                 string // the images' names, for a rebuild of containerd's database
	StagedImages                 string // the images assigned to this node
	ImageDownloads               string // partial downloads from the hub
	CNIConf, CNIConfDir          string
	CNIAddresses                 string // host-local's records of running sandboxes; under RunDir
	PodAddresses                 string // the address reserved for each pod
	FlannelConf, WireGuardKey    string
	KubeletConfig, StaticPods    string
	KubernetesMinor              string // the node's copy of the site's confirmed minor
	VolumePlugins                string
	NodeID, NodeName             string
	Address                      string // the node IP of the last start
	HomeUplink                   string // the interface on the site's LAN
	NoTransit                    string // exists on a node that by default does not route between its networks
	ResolvConf                   string
	Ingress                      string // the ingress proxy's routes, control sockets and log
	SiteSettings                 string // the node's copy of the published settings
	RegistryAuth                 string // matches ContainerdImports
	PullState, DNSState          string
}

// New returns the paths under the data directory data.
func New(data string) Paths {
	server := func(elems ...string) string { return filepath.Join(append([]string{data, "server"}, elems...)...) }
	agent := func(elems ...string) string { return filepath.Join(append([]string{data, "agent"}, elems...)...) }
	return Paths{
		Paths: pki.PathsIn(data),

		Datastore:       server("db"),
		DatastoreSocket: DatastoreSocket,
		SiteToken:       server("site-token"),
		BeganAlone:      server("began-alone"),
		HadPeers:        server("had-peers"),
		FenceReleased:   server("box", "promise-taken-back"),
		VIP:             server("etc", "vip"),
		PendingRestore:  filepath.Join(data, filepath.FromSlash(snapshot.Pending)),
		Restored:        server("restored"),
		QuorumContact:   server("quorum-contact.json"),
		Recovered:       server("recovered.json"),
		RecoveryRequest: filepath.Join(RunDir, "recovery-request.json"),
		Manifests:       server("manifests"),
		AuditLog:        server("logs", "audit.log"),
		AuditPolicy:     server("etc", "audit-policy.yaml"),
		Admission:       server("etc", "admission.yaml"),
		Volumes:         filepath.Join(data, "volumes"),

		HardenedAdmission: filepath.Join(RunDir, "admission.yaml"),

		Containerd:        agent("containerd"),
		ContainerdConfig:  agent("etc", "containerd", "config.toml"),
		ContainerdLog:     agent("containerd", "containerd.log"),
		ContainerdImports: agent("etc", "containerd", "config.d", "*.toml"),
		Registries:        agent("etc", "containerd", "certs.d"),
		ContainerdOpt:     agent("containerd", "opt"),
		Images:            agent("images"),
		ImageRecord:       agent("containerd", "loaded-images.json"),
		ImageCatalog:      agent("containerd", "image-catalog.json"),
		StagedImages:      agent("containerd", "staged-images.json"),
		ImageDownloads:    agent("containerd", "downloads"),
		CNIConf:           agent("etc", "cni", "net.d", "10-atoll.conflist"),
		CNIConfDir:        agent("etc", "cni", "net.d"),
		PodAddresses:      agent("pod-addresses.json"),
		CNIAddresses:      filepath.Join(RunDir, "cni"),
		FlannelConf:       agent("etc", "flannel", "net-conf.json"),
		WireGuardKey:      agent("wireguard.key"),
		KubeletConfig:     agent("etc", "kubelet.yaml"),
		KubernetesMinor:   agent("etc", "kubernetes.json"),
		StaticPods:        agent("pod-manifests"),
		VolumePlugins:     agent("volume-plugins"),
		NodeID:            agent("etc", "node-id"),
		NodeName:          agent("etc", "node-name"),
		Address:           agent("etc", "address"),
		HomeUplink:        agent("etc", "interface"),
		NoTransit:         agent("etc", "no-transit"),
		ResolvConf:        agent("etc", "resolv.conf"),
		Ingress:           agent("ingress"),
		SiteSettings:      agent("etc", "site-settings.json"),
		RegistryAuth:      agent("etc", "containerd", "config.d", "registries.toml"),
		PullState:         agent("etc", "containerd", "pull"),
		DNSState:          agent("etc", "dns"),
	}
}
