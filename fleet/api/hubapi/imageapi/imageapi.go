// Package imageapi has the JSON bodies of the hub's route /v1/images. They are apart from package hubapi so that the
// registry does not depend on Kubernetes.
package imageapi

import "time"

// Image is a tag in one of the hub's own repositories.
type Image struct {
	Repository string    `json:"repository"`
	Tag        string    `json:"tag"`
	Digest     string    `json:"digest"`
	Pushed     time.Time `json:"pushed"`
	// Released means that a release names the digest, so the hub keeps the image also without this tag.
	Released bool `json:"released"`
}
