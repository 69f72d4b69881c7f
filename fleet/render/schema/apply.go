package schema

import "slices"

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

// Misspells reports whether the problem is an unknown key whose remedy suggests the key at path.
func (p Problem) Misspells(path []string) bool {
	last := len(path) - 1
	if p.Text != noSuchKey || last < 0 || len(p.Path) != len(path) {
		return false
	}
	return slices.Equal(p.Path[:last], path[:last]) && p.Try == trySpelling(path[last])
}

func trySpelling(key string) string { return "did you mean " + key + "?" }
