package helmchart

import (
	"errors"
	"io/fs"
	"slices"
)

// The errors of Request.Render that are not about a template.
var (
	ErrSchema       = errors.New("the values do not satisfy " + SchemaFile)
	ErrInvalidChart = errors.New("cannot install the chart")
	// An error that is one of these two is also an ErrInvalidChart.
	ErrMissingDependency = errors.New("is not in charts/")
	ErrKubeVersion       = errors.New("it requires kubeVersion")
)

// RenderError is an error of Request.Render as JSON, so that errors.Is works on the answer of a subprocess.
type RenderError struct {
	Text  string `json:"text"`
	Wraps []int  `json:"wraps,omitempty"` // indexes into sentinels
}

var sentinels = []error{ErrSchema, ErrInvalidChart, ErrMissingDependency, ErrKubeVersion, fs.ErrNotExist}

// NewRenderError converts an error that is not nil.
func NewRenderError(err error) *RenderError {
	e := &RenderError{Text: err.Error()}
	for i, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			e.Wraps = append(e.Wraps, i)
		}
	}
	return e
}

func (e *RenderError) Error() string { return e.Text }

// Is reports whether the original error was target.
func (e *RenderError) Is(target error) bool {
	return slices.Contains(e.Wraps, slices.Index(sentinels, target))
}
