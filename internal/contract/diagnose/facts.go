package diagnose

import "time"

// Facts are what a node has measured. Errors are kept as text, and an empty one means success. The zero value of each
// section stands for "not measured".
type Facts struct {
	Disk       DiskFacts       `json:"disk"`
	Clock      ClockFacts      `json:"clock"`
	Uplink     UplinkFacts     `json:"uplink"`
	DNS        DNSFacts        `json:"dns"`
	PodNetwork PodNetworkFacts `json:"podNetwork"`
	Peers      PeerFacts       `json:"peers"`
	Status     StatusFacts     `json:"status"`
}

// DiskFacts describe the file system of the data directory.
type DiskFacts struct {
	Dir        string `json:"dir"`
	StatError  string `json:"statError,omitempty"`
	FreeBytes  uint64 `json:"freeBytes"`
	TotalBytes uint64 `json:"totalBytes"`
	FreeInodes uint64 `json:"freeInodes"`
	Inodes     uint64 `json:"inodes"`
	// Failed is set when the kernel refuses writes with EROFS or EIO.
	Failed     bool          `json:"failed,omitempty"`
	Stalled    bool          `json:"stalled,omitempty"`
	WriteError string        `json:"writeError,omitempty"`
	WriteTook  time.Duration `json:"writeNanoseconds"`
}

// TimeSource ranks sources of time, the most trusted first.
type TimeSource int

// The kinds of sources.
const (
	FromNTP TimeSource = iota
	FromHub
	FromPeer
)

// ClockSample is one comparison with another clock.
type ClockSample struct {
	Name   string        `json:"name"`
	Source TimeSource    `json:"source"`
	Offset time.Duration `json:"offsetNanoseconds"` // to be added to this node's clock
}

// ClockFacts compare the node's clock with others.
type ClockFacts struct {
	Now          time.Time     `json:"now"`
	Built        time.Time     `json:"built,omitzero"`
	Synchronised bool          `json:"synchronised"` // according to the kernel
	Samples      []ClockSample `json:"samples,omitempty"`
}

// UplinkFacts describe the way out of the site.
type UplinkFacts struct {
	Measured   bool   `json:"measured"`
	Router     string `json:"router,omitempty"` // empty without a default route
	RouterDead bool   `json:"routerDead,omitempty"`
	Hub        string `json:"hub,omitempty"`   // host and port; empty without a hub
	Proxy      string `json:"proxy,omitempty"` // likewise
	Error      string `json:"error,omitempty"`
	Unresolved bool   `json:"unresolved,omitempty"`  // Error comes from DNS
	ProxyError bool   `json:"proxyFailed,omitempty"` // Error comes from connecting to the proxy
	Refused    bool   `json:"refused,omitempty"`
	HTTPStatus int    `json:"httpStatus,omitempty"`
	// Disconnected is set on the site's leader when it has no session with the hub.
	Disconnected bool `json:"disconnected,omitempty"`
	// Intercepted is set if the answer cannot be the hub's.
	Intercepted bool `json:"intercepted,omitempty"`
	// BlackHole is set if the hub answers only over a connection with small packets.
	BlackHole bool `json:"blackHole,omitempty"`
}

// Lookup is one DNS query to one server.
type Lookup struct {
	Server   string `json:"server"`
	Name     string `json:"name"`
	Error    string `json:"error,omitempty"`
	NotFound bool   `json:"notFound,omitempty"` // the server works, and knows no such name
}

// DNSFacts describe the cluster's DNS and the servers to which it forwards.
type DNSFacts struct {
	Cluster    Lookup   `json:"cluster"`
	Skipped    string   `json:"skipped,omitempty"` // why Cluster was not measured
	ResolvConf string   `json:"resolvConf"`
	Upstreams  []Lookup `json:"upstreams,omitempty"`
}

// PodNetworkFacts describe this node's end of the pod network.
type PodNetworkFacts struct {
	Address       string `json:"address,omitempty"` // empty when the node's pod range is not known
	AddressAbsent bool   `json:"addressAbsent,omitempty"`
	NoForwarding  bool   `json:"noForwarding,omitempty"`
	AtollStopped  bool   `json:"atollStopped,omitempty"`
}

// Reach is the outcome of a TCP connection attempt.
type Reach string

// The outcomes. Refused proves that the machine and the route work.
const (
	Answers Reach = "answers"
	Refused Reach = "refused"
	Silent  Reach = "silent"
)

// Peer is another node as this one reaches it. An empty Reach was not measured.
type Peer struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	LAN     Reach  `json:"lan,omitempty"`
	Pods    Reach  `json:"pods,omitempty"`
	Ready   bool   `json:"ready"` // according to the API
	// Forwarded is the outcome for pods on the node. Only their packets pass the node's rules for forwarding.
	Forwarded Reach `json:"forwarded,omitempty"`
}

// PeerFacts list the other nodes.
type PeerFacts struct {
	Listed bool   `json:"listed"`
	Error  string `json:"error,omitempty"`
	Peers  []Peer `json:"peers,omitempty"`
}

// Problem is a line of `atoll status`.
type Problem struct {
	Failing bool   `json:"failing,omitempty"`
	Text    string `json:"text"`
	Remedy  string `json:"remedy,omitempty"`
}

// StatusFacts are what `atoll status` says, without its notes.
type StatusFacts struct {
	Asked    bool      `json:"asked"`
	Problems []Problem `json:"problems,omitempty"`
}
