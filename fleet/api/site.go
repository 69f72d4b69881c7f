package api

import (
	"encoding/json"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Site is one shop: a cluster of its own that keeps itself at what the hub wants. Labels choose which apps it gets.
//
// It is kept in SQL, not in the datastore of the other kinds: there are tens of thousands, and their status changes all day.
// +kubebuilder:skipversion
// +kubebuilder:object:root=true
// +k8s:openapi-gen=true
type Site struct {
	metav1.TypeMeta `json:",inline"`
	// Standard object's metadata: the name of the site, and the labels by which apps and people choose it.
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec is what people decide.
	Spec SiteSpec `json:"spec,omitempty"`
	// Status is what the hub knows of the site.
	Status SiteStatus `json:"status,omitempty"`
}

// SiteSpec is what people decide about a site.
// +k8s:openapi-gen=true
type SiteSpec struct {
	// Variables are filled into the objects of apps by the site: strings, whole numbers, booleans.
	Variables map[string]Value `json:"variables,omitempty"`
	// TimeZone is the site's own, in IANA's form: America/Chicago. Windows apply in UTC to a site without one.
	TimeZone string `json:"timeZone,omitempty"`
	// Network describes the site's line to the hub.
	Network NetworkProfile `json:"network,omitempty"`
	// Pin holds the site at a release whatever else is rolled out.
	Pin string `json:"pin,omitempty"`
	// Suspend keeps the site at what it has.
	Suspend bool `json:"suspend,omitempty"`
	// DeclaredIn is the file of the fleet repository that declares this site. Labels, variables, time zone and network are then the file's.
	DeclaredIn string `json:"declaredIn,omitempty"`
}

// NetworkProfile describes a line that may be slow or often cut.
// +k8s:openapi-gen=true
type NetworkProfile struct {
	// BytesPerSecond bounds bulk transfers. 0 is no bound.
	BytesPerSecond int64 `json:"bytesPerSecond,omitempty"`
	// MayBeAwayFor is how long the site may be unreachable before it counts as lost, such as 72h.
	MayBeAwayFor *metav1.Duration `json:"mayBeAwayFor,omitempty"`
}

// Phase is a site's state in one word.
type Phase string

// The phases of a site.
const (
	PhasePending   Phase = "Pending"   // declared, never connected
	PhaseWaiting   Phase = "Waiting"   // asked to be let in and waits for a person
	PhaseConnected Phase = "Connected" // has a session with a hub now
	PhaseAway      Phase = "Away"      // enrolled, no session
	PhaseRevoked   Phase = "Revoked"   // may not come back with the keys that it has
)

// SiteStatus is what is known about a site.
// +k8s:openapi-gen=true
type SiteStatus struct {
	// Phase is Pending, Waiting, Connected, Away or Revoked.
	Phase Phase `json:"phase,omitempty"`
	// Since is when the phase began.
	Since *metav1.Time `json:"since,omitempty"`
	// LastSeen is written every few minutes, not with every message.
	LastSeen *metav1.Time `json:"lastSeen,omitempty"`
	// EnrolledAt is when the site's key was first signed.
	EnrolledAt *metav1.Time `json:"enrolledAt,omitempty"`
	// KeyFingerprint names that key.
	KeyFingerprint string `json:"keyFingerprint,omitempty"`
	// Hub is the process that the site is connected to.
	Hub string `json:"hub,omitempty"`
	// HubDisconnected is set while the site is away because its hub stopped or failed.
	HubDisconnected bool `json:"hubDisconnected,omitempty"`
	// Desired is the release that the site is to run.
	Desired string `json:"desired,omitempty"`
	// Current is the release that the site runs in full.
	Current string `json:"current,omitempty"`
	// Generation is the desired state that the site has accepted.
	Generation int64 `json:"generation,omitempty"`
	// DesiredGeneration is the newest desired state assigned to the site.
	DesiredGeneration int64 `json:"desiredGeneration,omitempty"`
	// Apps counts the site's apps by state.
	Apps AppCounts `json:"apps,omitempty"`
	// Message is the one thing most worth knowing when something is wrong.
	Message string `json:"message,omitempty"`
	// Kubernetes is its version.
	Kubernetes string `json:"kubernetes,omitempty"`
	// Agent is the version of atoll.
	Agent string `json:"agent,omitempty"`
	// Capability is the capability level that the site announced last. Apps that need a higher level are held back.
	Capability int `json:"capability,omitempty"`
	// Adopted is set for a cluster that atoll does not run: only the fleet agent runs there, as a pod.
	Adopted bool `json:"adopted,omitempty"`
	// Node is the node that holds the connection to the hub.
	Node string `json:"node,omitempty"`
	// Servers is how many servers the site has.
	Servers int `json:"servers,omitempty"`
	// Nodes are the nodes of the site, as last reported.
	Nodes []SiteNode `json:"nodes,omitempty"`
	// Uplink says in words how the site's way to the hub is.
	Uplink string `json:"uplink,omitempty"`
	// Link says whether the site is on its metered backup link. It is absent without spec.uplink in the SiteSettings.
	Link *SiteLink `json:"link,omitempty"`
	// NodeSettings are the settings that blank nodes need to become this site. Older sites do not report them.
	NodeSettings *SiteNodeSettings `json:"nodeSettings,omitempty"`
	// EncryptedData names the sites whose data a recovery has brought here from encrypted disks.
	EncryptedData []string `json:"encryptedData,omitempty"`
	// Refusal is set after the hub has refused a caller that has this site's name and another key.
	Refusal *SiteRefusal `json:"refusal,omitempty"`
	// Hold is set while the site postpones changes with atoll hold.
	Hold *SiteHold `json:"hold,omitempty"`
	// ActivatedAt is when an app last stopped waiting or a hold ended, by the hub's clock. Progress deadlines count from then.
	ActivatedAt *metav1.Time `json:"activatedAt,omitempty"`
	// Storage is the site's replicated volumes and their backups; absent for a site without any.
	Storage *SiteStorage `json:"storage,omitempty"`
	// Devices is the site's fridges, meters and other devices; absent for a site without any.
	Devices *SiteDevices `json:"devices,omitempty"`
	// Recovery is set while the site takes part in a restore, a failover or a failback.
	Recovery *SiteRecovery `json:"recovery,omitempty"`
	// Trade says whether the site can trade. Adopted clusters and sites below capability level 8 do not report it.
	Trade *SiteTrade `json:"trade,omitempty"`
	// HostUpdate is the last host update that was assigned to the site.
	HostUpdate *SiteHostUpdate `json:"hostUpdate,omitempty"`
	// Turn is the last operation that disturbed a node. The alerts that it explains wait until it is overdue.
	Turn *SiteTurn `json:"turn,omitempty"`
	// Certificates are the owner's certificates that expire soon, at most 16.
	Certificates []SiteCertificate `json:"certificates,omitempty"`
}

// SiteHold is a site's own request to postpone changes.
// +k8s:openapi-gen=true
type SiteHold struct {
	// Reason is what the person at the site gave.
	Reason string `json:"reason,omitempty"`
	// Since is when the hold began.
	Since *metav1.Time `json:"since,omitempty"`
	// Until is when the hold ends. Without it, the hold lasts until atoll resume.
	Until *metav1.Time `json:"until,omitempty"`
}

// SiteNode is one box of a site.
// +k8s:openapi-gen=true
type SiteNode struct {
	// Name of the node.
	Name string `json:"name"`
	// Ready tells whether it can run pods.
	Ready bool `json:"ready"`
	// Role is server or agent.
	Role string `json:"role,omitempty"`
	// Since is when it became ready, or stopped to be.
	Since *metav1.Time `json:"since,omitempty"`
	// CPU that pods may have, in thousandths of a core.
	CPU int64 `json:"cpu,omitempty"`
	// Memory that pods may have, in bytes.
	Memory int64 `json:"memory,omitempty"`
	// UsedCPU is what is used, in thousandths of a core.
	UsedCPU int64 `json:"usedCPU,omitempty"`
	// UsedMemory is what is used, in bytes.
	UsedMemory int64 `json:"usedMemory,omitempty"`
	// Pods is how many run there.
	Pods int `json:"pods,omitempty"`
	// Kubelet is its version.
	Kubelet string `json:"kubelet,omitempty"`
	// Atoll is the version of atoll on this node.
	Atoll string `json:"atoll,omitempty"`
	// Arch is the node's CPU architecture, as amd64. Older sites do not report it.
	Arch string `json:"arch,omitempty"`
	// DiskPercent is how full the node's data disk is, in bytes or inodes. It is absent below 80, and for older sites.
	DiskPercent int `json:"diskPercent,omitempty"`
	// RootPercent is how full a server's root file system is. It is absent below 80, and if that is the data disk.
	RootPercent int `json:"rootPercent,omitempty"`
	// BootPercent is how full a server's /boot is. It is absent below 80, and unless /boot is a file system of its own.
	BootPercent int `json:"bootPercent,omitempty"`
	// DiskPressure is set while the kubelet evicts pods for lack of disk space.
	DiskPressure bool `json:"diskPressure,omitempty"`
	// DiskFault says which signs of failure the node's disks or file systems show.
	DiskFault string `json:"diskFault,omitempty"`
	// Encryption is the mode of the node's disk encryption, tpm or peers. It is absent if atoll does not encrypt the disk.
	Encryption string `json:"encryption,omitempty"`
	// Locked is set while the node runs but cannot unlock its disk.
	Locked bool `json:"locked,omitempty"`
	// DiskID identifies a disk in mode peers when the node asks the hub for its key share.
	DiskID string `json:"diskID,omitempty"`
	// Kernel is the version of the running kernel. Older sites do not report it.
	Kernel string `json:"kernel,omitempty"`
	// RebootPending is set while an update of the host, or of runc, waits for a reboot.
	RebootPending bool `json:"rebootPending,omitempty"`
	// OlderRuncPods counts the pods that still use an older runc than the node's atoll has. Older sites do not report it.
	OlderRuncPods int `json:"olderRuncPods,omitempty"`
	// Taints lists the taints that keep pods off the node, as key=value:effect with commas. Kubernetes' own are left out.
	Taints string `json:"taints,omitempty"`
	// Dropped says which connections between pods and the LAN the node has dropped in the last day, and which setting admits them.
	Dropped string `json:"dropped,omitempty"`
}

// ReadyNodes counts the boxes that are ready.
func (s *SiteStatus) ReadyNodes() int {
	n := 0
	for i := range s.Nodes {
		if s.Nodes[i].Ready {
			n++
		}
	}
	return n
}

// AppCounts counts apps of one site, or sites of one app, by state.
// +k8s:openapi-gen=true
type AppCounts struct {
	// Total is how many there are in all.
	Total int `json:"total,omitempty"`
	// Ready are healthy.
	Ready int `json:"ready,omitempty"`
	// Failed are not, and will not become so by themselves.
	Failed int `json:"failed,omitempty"`
	// RolledBack are those of the failed ones that went back by themselves: the last good release runs, and is well.
	RolledBack int `json:"rolledBack,omitempty"`
	// Pending are changing, or were not heard of.
	Pending int `json:"pending,omitempty"`
	// Staging are those of a site's pending apps whose new version is being downloaded.
	Staging int `json:"staging,omitempty"`
	// Staged are those of a site's pending apps whose new version waits for its activation.
	Staged int `json:"staged,omitempty"`
	// Warned are those of a site's apps that have a warning, whatever their state.
	Warned int `json:"warned,omitempty"`
}

// SiteResource is the name of the resource, for errors of the API.
var SiteResource = InventoryVersion.WithResource("sites").GroupResource()

// SiteList is a list of sites.
// +kubebuilder:skipversion
// +kubebuilder:object:root=true
// +k8s:openapi-gen=true
type SiteList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Site `json:"items"`
}

// Value is a variable's value: a string, a whole number or a boolean, as in YAML.
// +kubebuilder:validation:XPreserveUnknownFields
// +kubebuilder:validation:Type=""
// +k8s:openapi-gen=true
type Value struct {
	// JSON is the value as JSON: `"text"`, `12`, `true`.
	JSON string `json:"-"`
}

// MarshalJSON writes the value as it is.
func (v Value) MarshalJSON() ([]byte, error) {
	if v.JSON == "" {
		return []byte("null"), nil
	}
	return []byte(v.JSON), nil
}

// UnmarshalJSON takes any JSON; Any says whether it can be a variable.
func (v *Value) UnmarshalJSON(data []byte) error {
	v.JSON = string(data)
	return nil
}

// Any returns the value as a Go string, int64 or bool, or nil when it is something else.
func (v Value) Any() any {
	var s string
	if json.Unmarshal([]byte(v.JSON), &s) == nil && v.JSON != "null" {
		return s
	}
	var i int64
	if json.Unmarshal([]byte(v.JSON), &i) == nil && v.JSON != "null" {
		return i
	}
	var b bool
	if json.Unmarshal([]byte(v.JSON), &b) == nil && v.JSON != "null" {
		return b
	}
	return nil
}

// ValueOf makes a value of a string, a whole number or a boolean; of anything else it makes one that Any refuses.
func ValueOf(x any) Value {
	data, err := json.Marshal(x)
	if err != nil {
		return Value{}
	}
	return Value{JSON: string(data)}
}

// OpenAPISchemaType says that any type is allowed here; Any decides.
func (Value) OpenAPISchemaType() []string { return nil }

// OpenAPISchemaFormat says nothing about a format.
func (Value) OpenAPISchemaFormat() string { return "" }

// Names under which the API's description lists the types.
func (Site) OpenAPIModelName() string           { return modelPrefix + "Site" }
func (SiteList) OpenAPIModelName() string       { return modelPrefix + "SiteList" }
func (SiteSpec) OpenAPIModelName() string       { return modelPrefix + "SiteSpec" }
func (SiteStatus) OpenAPIModelName() string     { return modelPrefix + "SiteStatus" }
func (SiteNode) OpenAPIModelName() string       { return modelPrefix + "SiteNode" }
func (SiteHold) OpenAPIModelName() string       { return modelPrefix + "SiteHold" }
func (NetworkProfile) OpenAPIModelName() string { return modelPrefix + "NetworkProfile" }
func (AppCounts) OpenAPIModelName() string      { return modelPrefix + "AppCounts" }
func (Value) OpenAPIModelName() string          { return modelPrefix + "Value" }

const modelPrefix = "dev.atoll.inventory.v1alpha1."
