package hubapi

// MaxReleasePage is the largest limit of GET /v1/release-page.
const MaxReleasePage = 10_000

// ReleasePage answers GET /v1/release-page?limit=N&before=RELEASE. Without before, the page ends with the newest.
type ReleasePage struct {
	// Continue makes the API's list of releases begin with the page. It is empty if there are no older releases.
	Continue string `json:"continue,omitempty"`
}
