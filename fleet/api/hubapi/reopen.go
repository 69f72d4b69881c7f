package hubapi

// Reopened is the answer to POST /v1/rollouts/{name}/reopen.
type Reopened struct {
	Rollout string `json:"rollout"` // of the newest release, with the same apps
}
