package blame

import "strings"

// The beginnings of the status of an app that runs, and that the verdict may still take back.
const (
	AwaitsProof = "waits for proof that the site still trades"
	PutBack     = "put back after an outage that may have had another cause"
	Unexplained = "no release explains the outage"
)

// OnTrial reports whether an app's status is that of a suspect. Only texts for people may depend on the answer.
func OnTrial(text string) bool {
	return strings.HasPrefix(text, AwaitsProof) || strings.HasPrefix(text, PutBack) || strings.HasPrefix(text, Unexplained)
}
