package dashboard

import "time"

// Devices is a site's fridges, meters and other devices, as last reported.
type Devices struct {
	Items      []Device   `json:"items"`
	Total      int        `json:"total"`
	ReportedAt *time.Time `json:"reportedAt,omitempty"`
}

// Device is one of Devices.
type Device struct {
	Name     string `json:"name"`
	Model    string `json:"model,omitempty"`
	State    string `json:"state"`
	Readings string `json:"readings,omitempty"`
	Alarm    string `json:"alarm,omitempty"`
	Problem  string `json:"problem,omitempty"`
}
