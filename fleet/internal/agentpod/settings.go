// Package agentpod describes the fleet agent as a pod of an adopted cluster: its settings, manifests and names.
//
// Everything is in kube-system, because users with the role operator may edit the other namespaces, and could read the
// agent's credentials there:
//
//	atoll-fleet-agent    Deployment, ServiceAccount, ClusterRoleBinding, Lease, and the Secret with the Settings
//	atoll-fleet-state-*  Secrets that the agent writes, one for each key of its store
package agentpod

import (
	"encoding/json"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/internal/versioned"
)

// Names that the installation and the agent agree on.
const (
	Namespace = metav1.NamespaceSystem
	Name      = "atoll-fleet-agent"
	// LabelName has the value Name on the agent's objects and pods.
	LabelName = "app.kubernetes.io/name"
	// LabelState marks the Secrets of the agent's store.
	LabelState = "fleet.atoll.dev/agent-state"

	SettingsFile = settingsDir + "/" + SettingsKey
	// CacheDir is an emptyDir. A new pod fills it from the store.
	CacheDir    = "/var/lib/atoll-agent"
	EnvNodeName = "ATOLL_NODE_NAME"

	settingsDir = "/etc/atoll-agent"
	SettingsKey = "settings.json"
)

const settingsFormat versioned.Format = 1

// Settings configure the agent. The cluster keeps them, so that adopting it again changes only what is named then.
type Settings struct {
	Hub   string `json:"hub"` // URL
	Site  string `json:"site"`
	Token string `json:"token"` // enrols one key, once
	Reach string `json:"reach"` // as --hub-reach
	Proxy string `json:"proxy,omitempty"`
	CAs   string `json:"cas,omitempty"` // further CAs for the connection to the hub, PEM

	Image    string `json:"image,omitempty"` // empty: the hub's
	Replicas int32  `json:"replicas"`
}

// ParseSettings reads the content of SettingsFile.
func ParseSettings(data []byte) (s Settings, err error) {
	if err := settingsFormat.Check("the Secret "+Namespace+"/"+Name, data); err != nil {
		return s, err
	}
	// The parser's message could quote the token.
	if json.Unmarshal(data, &s) != nil || s.Hub == "" || s.Site == "" {
		return Settings{}, fmt.Errorf("the Secret %s/%s is damaged: %s does not name a hub and a site", Namespace, Name, SettingsKey)
	}
	return s, nil
}
