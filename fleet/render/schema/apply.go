package schema

// As in pattern.go, the texts identify these problems.
const (
	noSuchKey    = "there is no such key"
	tryDuplicate = "keep one of them"
)

// TryDefinition is the remedy for a kind that resembles no known kind.
const TryDefinition = "add the CustomResourceDefinition to this repository"

// StopsApply reports whether server-side apply fails on the problem, although an API server's validation accepts it.
func (p Problem) StopsApply() bool {
	switch p.Key() {
	case "metadata.name", "metadata.uid", "metadata.resourceVersion", "metadata.managedFields":
		return true
	}
	return p.Text == noSuchKey || p.Try == tryDuplicate
}
