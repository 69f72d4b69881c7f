package api

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// Receiver is a destination for the hub's alerts: a webhook or an Alertmanager. Its credentials are in a Secret.
// +kubebuilder:object:root=true
// +kubebuilder:resource:scope=Cluster
// +kubebuilder:subresource:status
// +kubebuilder:printcolumn:name="State",type=string,JSONPath=`.status.state`
// +kubebuilder:printcolumn:name="Queued",type=integer,JSONPath=`.status.queued`
// +kubebuilder:printcolumn:name="Delivered",type=date,JSONPath=`.status.deliveredAt`
// +kubebuilder:printcolumn:name="Age",type=date,JSONPath=`.metadata.creationTimestamp`
// +kubebuilder:printcolumn:name="Message",type=string,JSONPath=`.status.message`
type Receiver struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Spec says which alerts go where.
	Spec ReceiverSpec `json:"spec"`
	// Status says whether deliveries succeed.
	Status ReceiverStatus `json:"status,omitempty"`
}

// ReceiverSpec says which alerts go where.
// +kubebuilder:validation:XValidation:rule="has(self.webhook) != has(self.alertmanager)",message="set either webhook or alertmanager; create a second Receiver to use both"
type ReceiverSpec struct {
	// Webhook posts one signed JSON message when an alert fires, changes or is resolved.
	Webhook *WebhookReceiver `json:"webhook,omitempty"`
	// Alertmanager posts alerts to the v2 API of a Prometheus Alertmanager.
	Alertmanager *AlertmanagerReceiver `json:"alertmanager,omitempty"`
	// SecretRef names a Secret of type fleet.atoll.dev/receiver in namespace atoll-fleet, with any of `url`,
	// `signingSecret`, `token`, `username`, `password` and `ca.crt`. The default is receiver-NAME, which need not exist.
	// +kubebuilder:validation:MaxLength=253
	SecretRef string `json:"secretRef,omitempty"`
	// Selector limits the alerts to those about sites with these labels. Alerts about rollouts and the hub go only to
	// receivers without a selector.
	Selector *metav1.LabelSelector `json:"selector,omitempty"`
	// Team limits the alerts to those about one team's apps, rollouts and source.
	// +kubebuilder:validation:MaxLength=40
	Team string `json:"team,omitempty"`
	// Alerts limits the alerts to these types; all types when empty.
	// +kubebuilder:validation:MaxItems=32
	// +kubebuilder:validation:items:Enum=CannotTrade;TradeAtRisk;NodeDown;SiteLost;AppFailing;AppWarning;RolloutHalted;RolloutAwaitingApproval;RunHalted;HostUpdateHalted;DiskFilling;DiskFailing;DataUnencrypted;VolumeDegraded;BackupOverdue;UplinkMetered;DeviceAlarm;DeviceFailing;CertificateOverdue;CertificateExpiring;ReceiverFailing;RegionLost;RegionFailing;SourceFailing
	Alerts []string `json:"alerts,omitempty"`
}

// WebhookReceiver is an HTTP endpoint. Messages are signed as Standard Webhooks specifies.
type WebhookReceiver struct {
	// URL of the endpoint. Leave it out and put it in the Secret's `url` if it is a credential, as chat webhooks are.
	// +kubebuilder:validation:MaxLength=2048
	URL string `json:"url,omitempty"`
	// Format is Full (the alert's fields and a `text`) or Text (only `text`, for endpoints that refuse other fields).
	// +kubebuilder:validation:Enum=Full;Text
	// +kubebuilder:default=Full
	Format string `json:"format,omitempty"`
}

// AlertmanagerReceiver is one instance of Alertmanager.
type AlertmanagerReceiver struct {
	// URL is the base address, such as http://alertmanager.example:9093. It may be in the Secret's `url` instead.
	// +kubebuilder:validation:MaxLength=2048
	URL string `json:"url,omitempty"`
}

// ReceiverSecretType is the type that a Receiver's Secret must have, so that a Receiver cannot send the credentials of
// a source or a registry anywhere.
const ReceiverSecretType = "fleet.atoll.dev/receiver"

// WebhookFormatText is the WebhookReceiver.Format with only a text.
const WebhookFormatText = "Text"

// States of a receiver.
const (
	ReceiverUntested = "Untested" // nothing was sent to this destination yet
	ReceiverReady    = "Ready"    // the last delivery succeeded
	ReceiverFailing  = "Failing"  // the last delivery failed, or the Secret cannot be used
)

// ReceiverStatus says whether deliveries succeed.
type ReceiverStatus struct {
	// State is Untested, Ready or Failing.
	State string `json:"state,omitempty"`
	// Message is the cause while the state is Failing, with a remedy.
	Message string `json:"message,omitempty"`
	// FailingSince is when the present run of failures began.
	FailingSince *metav1.Time `json:"failingSince,omitempty"`
	// Failures counts the failed attempts since then.
	// +optional
	Failures int `json:"failures"`
	// Queued counts the messages that wait for delivery.
	// +optional
	Queued int `json:"queued"`
	// Dropped counts the messages about resolved alerts that were given up, because the queue was full or the receiver
	// rejected them.
	// +optional
	Dropped int `json:"dropped"`
	// DeliveredAt is when the receiver last accepted a message.
	DeliveredAt *metav1.Time `json:"deliveredAt,omitempty"`
}

// ReceiverList is a list of receivers.
// +kubebuilder:object:root=true
type ReceiverList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []Receiver `json:"items"`
}
