package api

import metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

// AppReport is what one site said last of each of its apps. It can only be read, and is made from rows of SQL when somebody asks.
// +kubebuilder:skipversion
// +kubebuilder:object:root=true
// +k8s:openapi-gen=true
type AppReport struct {
	metav1.TypeMeta `json:",inline"`
	// Standard object's metadata: name, labels and version are those of the site.
	metav1.ObjectMeta `json:"metadata,omitempty"`

	// Apps are those of the site, by name.
	Apps []AppState `json:"apps,omitempty"`
}

// AppState is how one app is doing on one site.
// +k8s:openapi-gen=true
type AppState struct {
	// Name of the app.
	Name string `json:"name"`
	// State is healthy, progressing, waiting, pending, held, rolledBack, degraded or failed.
	State string `json:"state"`
	// Since is when the state began.
	Since *metav1.Time `json:"since,omitempty"`
	// Message says why it is not healthy.
	Message string `json:"message,omitempty"`
	// Bundle is the digest of what was applied last in full.
	Bundle string `json:"bundle,omitempty"`
	// Wanted is the digest of what the site is to run.
	Wanted string `json:"wanted,omitempty"`
	// Objects is how many the app has there.
	Objects int `json:"objects,omitempty"`
}

// AppReportList is a list of reports.
// +kubebuilder:skipversion
// +kubebuilder:object:root=true
// +k8s:openapi-gen=true
type AppReportList struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`
	Items           []AppReport `json:"items"`
}

// Names under which the API's description lists the types.
func (AppReport) OpenAPIModelName() string     { return modelPrefix + "AppReport" }
func (AppReportList) OpenAPIModelName() string { return modelPrefix + "AppReportList" }
func (AppState) OpenAPIModelName() string      { return modelPrefix + "AppState" }
