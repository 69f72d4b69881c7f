// Package config is every setting of a node: one struct, built once, checked once, read-only afterwards.
//
// Each setting is one line of Config. Flags, environment variables, keys of the configuration file, the help text, shell
// completion and docs/reference/config.md all come from that line. Highest wins: flag, configuration file with its drop-ins,
// environment, default; this is the order that K3s users have today. Load remembers where each value came from.
//
// Files: /etc/atoll/config.yaml, then /etc/atoll/config.yaml.d/*.yaml in name order. A later file replaces a key; `key+` appends
// to a list. Both may be missing, unless the file was named by --config or ATOLL_CONFIG_FILE.
//
// Nothing that a person wrote is dropped without a word. An unknown name is an error that gives the nearest one. A K3s setting that
// atoll does not have is an error with the reason and a way out, unless it asks for what atoll does anyway (`disable: ccm`,
// `docker: false`): that is accepted with a warning, so that files of K3s users keep working. All problems are reported at once.
package config

import (
	"net/netip"
)

// Role is what a node is started as.
type Role string

// The roles of a node. They are also the names of the commands that take the settings.
const (
	Server Role = "server" // control plane, datastore and workloads
	Agent  Role = "agent"  // workloads only
)

// Places where a node looks for settings, unless told otherwise.
const (
	DefaultFile       = "/etc/atoll/config.yaml"
	DefaultKubeconfig = "/etc/atoll/kubeconfig.yaml"
	DefaultRegistries = "/etc/atoll/registries.yaml"
	DefaultDataDir    = "/var/lib/atoll"
)

// Config holds every setting of a node. Tags:
//
//	name     flag and file key; further names after a comma
//	env      environment variable; settings without one are not read from the environment
//	group    heading in the help text
//	help     one phrase; "server" or "agent" in it are the words of DESIGN.md
//	value    what to show for the value in the help text
//	default  the default in words, where Default cannot know it
//	for      the one command that has it; both when missing
//	split    the separator at which one given value becomes several
//	oneof    the words that it may be
type Config struct {
	Role      Role // set by Load; not a setting
	NodeNamed bool // set by Load: NodeName was given, and is not that of the host

	Debug           bool   `name:"debug" env:"ATOLL_DEBUG" group:"logging" help:"enable debug logging"`
	Verbosity       int    `name:"v" group:"logging" value:"LEVEL" help:"verbosity of the Kubernetes components, from 0 to 10"`
	LogFile         string `name:"log,l" group:"logging" value:"FILE" help:"write the log to this file instead of standard error"`
	AlsoLogToStderr bool   `name:"alsologtostderr" group:"logging" help:"with --log, write to standard error too"`

	DataDir          string `name:"data-dir,d" env:"ATOLL_DATA_DIR" group:"data" value:"DIR" help:"directory that holds all state"`
	PreferBundledBin bool   `name:"prefer-bundled-bin" group:"data" help:"use the bundled mount and nft even if the host has its own"`

	DiskEncryption string   `name:"disk-encryption" env:"ATOLL_DISK_ENCRYPTION" group:"data" value:"MODE" oneof:"off,tpm,peers" help:"encrypt a new node's data: tpm unlocks with the TPM, peers also needs another node or the hub"`
	DiskRecipients []string `name:"disk-recipient" env:"ATOLL_DISK_RECIPIENT" group:"data" value:"KEY" split:"," help:"public key (age1...) whose owner can unlock the data without the TPM"`

	Token          Secret   `name:"token,t" env:"ATOLL_TOKEN" group:"cluster" value:"TOKEN" help:"shared secret used to join the cluster; the first server generates one if none is given"`
	TokenFile      string   `name:"token-file" env:"ATOLL_TOKEN_FILE" group:"cluster" value:"FILE" help:"file that holds the token"`
	AgentToken     Secret   `name:"agent-token" env:"ATOLL_AGENT_TOKEN" group:"cluster" value:"TOKEN" for:"server" help:"shared secret that lets agents join, but not servers"`
	AgentTokenFile string   `name:"agent-token-file" env:"ATOLL_AGENT_TOKEN_FILE" group:"cluster" value:"FILE" for:"server" help:"file that holds the agent token"`
	Servers        []string `name:"server,s" env:"ATOLL_URL" group:"cluster" value:"URL" split:"," help:"server to join, as https://ADDRESS:6443 or ADDRESS; with a site token, needed only where multicast is blocked"`

	Hub          string `name:"hub" env:"ATOLL_HUB" group:"hub" value:"URL" for:"server" help:"URL of the hub that manages this site, as https://hub.example"`
	HubToken     Secret `name:"hub-token" env:"ATOLL_HUB_TOKEN" group:"hub" value:"TOKEN" for:"server" default:"derived from the site token" help:"token that enrols this site with the hub"`
	HubTokenFile string `name:"hub-token-file" env:"ATOLL_HUB_TOKEN_FILE" group:"hub" value:"FILE" for:"server" help:"file that holds the hub token"`
	HubCAFile    string `name:"hub-ca-file" env:"ATOLL_HUB_CA_FILE" group:"hub" value:"FILE" for:"server" default:"the system's trusted CAs" help:"CA certificate of the hub"`
	HubSite      string `name:"hub-site" env:"ATOLL_HUB_SITE" group:"hub" value:"NAME" for:"server" default:"the name in the site token" help:"name of this site, if the hub token does not name one"`
	HubProxy     Secret `name:"hub-proxy" env:"ATOLL_HUB_PROXY" group:"hub" value:"URL" for:"server" default:"HTTPS_PROXY" help:"HTTP proxy for connections to the hub, as http://USER:PASSWORD@proxy:3128"`
	HubReach     string `name:"hub-reach" env:"ATOLL_HUB_REACH" group:"hub" value:"ROLE" for:"server" oneof:"admin,operator,viewer,off" help:"highest role that users get on this site through the hub: admin, operator, viewer or off"`

	HubAllow []string `name:"hub-allow" env:"ATOLL_HUB_ALLOW" group:"hub" value:"ENTRY" split:"," default:"nothing" help:"what users of the hub may do on this node: shell, reboot, recover (which shell includes), or HOST:PORT as the target of tunnels, such as 192.168.1.0/24:80"`

	HostUpdateCommand string `name:"host-update-command" env:"ATOLL_HOST_UPDATE_COMMAND" group:"hub" value:"COMMAND" help:"lets the hub update and reboot this host: apt for the built-in script, or an absolute path with arguments"`

	NodeName              string            `name:"node-name" env:"ATOLL_NODE_NAME" group:"node" value:"NAME" default:"the host name" help:"name of this node in the cluster"`
	WithNodeID            bool              `name:"with-node-id" group:"node" help:"append a persistent id to the node name"`
	NodeLabels            map[string]string `name:"node-label" group:"node" value:"KEY=VALUE" split:"," help:"label to register the node with"`
	NodeTaints            []Taint           `name:"node-taint" group:"node" value:"KEY=VALUE:EFFECT" split:"," help:"taint to register the node with"`
	ProtectKernelDefaults bool              `name:"protect-kernel-defaults" group:"node" help:"refuse to start if kernel settings differ from what the kubelet needs, instead of changing them"`
	ResolvConf            string            `name:"resolv-conf" env:"ATOLL_RESOLV_CONF" group:"node" value:"FILE" default:"the host's, if it names a server that pods can reach" help:"resolv.conf that pods inherit"`
	NTPServers            []string          `name:"ntp-server" group:"node" value:"ADDRESS" split:"," default:"the site's, else the host's and the default gateway" help:"NTP server to compare the clock with; none turns it off"`
	KubeletArgs           []string          `name:"kubelet-arg" group:"arguments" value:"NAME=VALUE" help:"extra flag for the kubelet"`
	KubeProxyArgs         []string          `name:"kube-proxy-arg" group:"arguments" value:"NAME=VALUE" help:"extra flag for kube-proxy"`

	NodeIP         []netip.Addr `name:"node-ip,i" group:"network" value:"ADDRESS" split:"," default:"that of the default route" help:"address of this node"`
	NodeExternalIP []netip.Addr `name:"node-external-ip" group:"network" value:"ADDRESS" split:"," help:"external address of this node"`
	FlannelIface   string       `name:"flannel-iface" group:"network" value:"NAME" default:"that of the node address" help:"network interface for traffic between nodes"`

	PrivateRegistry string `name:"private-registry" group:"runtime" value:"FILE" help:"mirrors and credentials of image registries"`
	PauseImage      string `name:"pause-image" group:"runtime" value:"IMAGE" default:"the bundled image" help:"pod sandbox image"`
	Snapshotter     string `name:"snapshotter" group:"runtime" value:"NAME" oneof:"overlayfs,native" help:"containerd snapshotter: overlayfs or native"`

	BindAddress      netip.Addr `name:"bind-address" group:"listener" value:"ADDRESS" for:"server" help:"address on which the API listens"`
	HTTPSPort        int        `name:"https-listen-port" group:"listener" value:"PORT" for:"server" help:"port on which the API listens"`
	AdvertiseAddress netip.Addr `name:"advertise-address" group:"listener" value:"ADDRESS" for:"server" default:"the node address" help:"address of the API that other nodes and pods use"`
	AdvertisePort    int        `name:"advertise-port" group:"listener" value:"PORT" for:"server" default:"that of https-listen-port" help:"port of this server's API that is advertised to agents"`
	TLSSAN           []string   `name:"tls-san" group:"listener" value:"NAME" split:"," for:"server" help:"extra name or address in the server certificate"`

	ClusterCIDR    netip.Prefix `name:"cluster-cidr" group:"network" value:"CIDR" for:"server" help:"address range of pods"`
	ServiceCIDR    netip.Prefix `name:"service-cidr" group:"network" value:"CIDR" for:"server" help:"address range of services"`
	NodePortRange  PortRange    `name:"service-node-port-range" group:"network" value:"FIRST-LAST" for:"server" help:"ports for services of type NodePort"`
	ClusterDNS     netip.Addr   `name:"cluster-dns" group:"network" value:"ADDRESS" for:"server" default:"the tenth address of service-cidr" help:"service address of the cluster's DNS"`
	ClusterDomain  string       `name:"cluster-domain" group:"network" value:"DOMAIN" for:"server" help:"DNS domain of the cluster"`
	FlannelBackend string       `name:"flannel-backend" group:"network" value:"NAME" for:"server" oneof:"vxlan,host-gw,wireguard-native" help:"transport of pod traffic between nodes: vxlan, host-gw, or wireguard-native to encrypt it"`
	VIP            string       `name:"vip" group:"network" value:"ADDRESS" for:"server" help:"virtual IP on the LAN, always held by a live server: an unused address, or auto to pick one; the same on all servers"`

	Kubeconfig      string   `name:"write-kubeconfig,o" env:"ATOLL_KUBECONFIG_OUTPUT" group:"client" value:"FILE" for:"server" help:"where to write the administrator's kubeconfig"`
	KubeconfigMode  FileMode `name:"write-kubeconfig-mode" env:"ATOLL_KUBECONFIG_MODE" group:"client" value:"MODE" for:"server" help:"permissions of the kubeconfig, octal"`
	KubeconfigGroup string   `name:"write-kubeconfig-group" env:"ATOLL_KUBECONFIG_GROUP" group:"client" value:"GROUP" for:"server" help:"group that owns the kubeconfig, name or number"`

	Disable               []string `name:"disable" group:"components" value:"NAME" split:"," for:"server" help:"component to disable: coredns, servicelb, local-storage, replicated-storage, metrics-server, network-policy, status-page or ingress (also called traefik)"`
	DisableNetworkPolicy  bool     `name:"disable-network-policy" group:"components" for:"server" help:"do not enforce NetworkPolicy objects; same as --disable network-policy"`
	LocalStoragePath      string   `name:"default-local-storage-path" group:"storage" value:"DIR" for:"server" default:"storage in the data directory" help:"directory for local volumes"`
	APIServerArgs         []string `name:"kube-apiserver-arg" group:"arguments" value:"NAME=VALUE" for:"server" help:"extra flag for kube-apiserver"`
	ControllerManagerArgs []string `name:"kube-controller-manager-arg" group:"arguments" value:"NAME=VALUE" for:"server" help:"extra flag for kube-controller-manager"`
	SchedulerArgs         []string `name:"kube-scheduler-arg" group:"arguments" value:"NAME=VALUE" for:"server" help:"extra flag for kube-scheduler"`

	DatastoreEndpoint Secret `name:"datastore-endpoint" env:"ATOLL_DATASTORE_ENDPOINT" group:"datastore" value:"URL" for:"server" default:"the built-in datastore" help:"external database: postgres://, mysql:// or etcd's http(s)://"`
	DatastoreCAFile   string `name:"datastore-cafile" env:"ATOLL_DATASTORE_CAFILE" group:"datastore" value:"FILE" for:"server" help:"CA certificate of the external database"`
	DatastoreCertFile string `name:"datastore-certfile" env:"ATOLL_DATASTORE_CERTFILE" group:"datastore" value:"FILE" for:"server" help:"client certificate for the external database"`
	DatastoreKeyFile  string `name:"datastore-keyfile" env:"ATOLL_DATASTORE_KEYFILE" group:"datastore" value:"FILE" for:"server" help:"key of that client certificate"`

	SnapshotSchedule      string   `name:"snapshot-schedule,etcd-snapshot-schedule-cron" group:"snapshots" value:"CRON" for:"server" help:"snapshot schedule, as five cron fields or @every 6h"`
	SnapshotRetention     int      `name:"snapshot-retention,etcd-snapshot-retention" group:"snapshots" value:"NUMBER" for:"server" help:"number of scheduled snapshots that each server keeps"`
	SnapshotDir           string   `name:"snapshot-dir,etcd-snapshot-dir" group:"snapshots" value:"DIR" for:"server" default:"server/snapshots in the data directory" help:"where this server keeps snapshots"`
	SnapshotRecipients    []string `name:"snapshot-recipient" group:"snapshots" value:"KEY" split:"," for:"server" default:"the site's own key, which atoll snapshot key prints" help:"public key (age1...) for which snapshots are encrypted"`
	SnapshotCopies        []string `name:"snapshot-copy" group:"snapshots" value:"DIR" split:"," for:"server" help:"extra directory that gets a copy of each scheduled snapshot, such as a mounted share"`
	SnapshotS3            string   `name:"snapshot-s3" group:"snapshots" value:"URL" for:"server" help:"S3-compatible bucket that gets a copy of each scheduled snapshot, as https://ENDPOINT/BUCKET/PREFIX"`
	SnapshotS3Region      string   `name:"snapshot-s3-region,etcd-s3-region" group:"snapshots" value:"NAME" for:"server" help:"region of the bucket"`
	SnapshotS3Keys        string   `name:"snapshot-s3-credentials" group:"snapshots" value:"FILE" for:"server" help:"AWS credentials file for the bucket, with aws_access_key_id and aws_secret_access_key"`
	SnapshotS3CAFile      string   `name:"snapshot-s3-ca-file,etcd-s3-endpoint-ca" group:"snapshots" value:"FILE" for:"server" default:"the system's trusted CAs" help:"CA certificate of the S3 endpoint"`
	SnapshotS3VirtualHost bool     `name:"snapshot-s3-virtual-host" group:"snapshots" for:"server" help:"send requests to BUCKET.ENDPOINT instead of ENDPOINT/BUCKET"`
	DisableSnapshots      bool     `name:"disable-snapshots,etcd-disable-snapshots" group:"snapshots" for:"server" help:"disable scheduled snapshots"`

	Profile           string `name:"profile" env:"ATOLL_PROFILE" group:"security" value:"NAME" oneof:"default,hardened" help:"hardened restricts ciphers, anonymous access and more; default follows the site's settings"`
	SecretsEncryption bool   `name:"secrets-encryption" group:"security" for:"server" help:"encrypt Secret objects in the datastore"`
	PodSecurity       string `name:"pod-security" group:"security" value:"LEVEL" for:"server" oneof:"privileged,baseline,restricted" help:"Pod Security level of namespaces that set none: privileged, baseline or restricted"`
	Audit             bool   `name:"audit" group:"security" for:"server" help:"keep an audit log of changes to the API"`
	AuditPolicyFile   string `name:"audit-policy-file" group:"security" value:"FILE" for:"server" default:"the built-in policy" help:"audit policy"`
	EnablePprof       bool   `name:"enable-pprof" group:"debugging" for:"server" help:"serve profiles to administrators at /debug/pprof"`
}

// Default returns the settings of a node whose owner chose nothing. What depends on other settings or on the machine is empty here
// and filled in by Load (NodeName) or by the methods of Config (DNSAddress, AdvertisedPort and others).
func Default() Config {
	return Config{
		Role:              Server,
		DataDir:           DefaultDataDir,
		DiskEncryption:    "off",
		PrivateRegistry:   DefaultRegistries,
		Snapshotter:       "overlayfs",
		BindAddress:       netip.IPv4Unspecified(),
		HTTPSPort:         6443,
		ClusterCIDR:       netip.MustParsePrefix("10.42.0.0/16"),
		ServiceCIDR:       netip.MustParsePrefix("10.43.0.0/16"),
		NodePortRange:     PortRange{First: 30000, Last: 32767},
		ClusterDomain:     "cluster.local",
		FlannelBackend:    "vxlan",
		Kubeconfig:        DefaultKubeconfig,
		KubeconfigMode:    0o600,
		SnapshotSchedule:  "0 */12 * * *",
		SnapshotRetention: 5,
		SnapshotS3Region:  "us-east-1",
		Profile:           ProfileDefault,
		SecretsEncryption: true,
		PodSecurity:       "baseline",
		HubReach:          "admin",
		Audit:             true,
	}
}
