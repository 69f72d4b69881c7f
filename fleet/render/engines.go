package render

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/api/types"

	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/patch"
	"github.com/atollhq/atoll/fleet/render/textfile"
)

// engineWork is what Renderer.Apart does: one of these.
type engineWork struct {
	Chart     *helmchart.Request `json:"chart,omitempty"`
	Patch     *patchWork         `json:"patch,omitempty"`
	Kustomize string             `json:"kustomize,omitempty"` // a folder
}

// runEngine answers a call of Renderer.Apart.
func runEngine(data json.RawMessage, files fs.FS) (any, error) {
	var w engineWork
	if err := json.Unmarshal(data, &w); err != nil {
		return nil, err
	}
	if w.Chart != nil {
		return answerChart(w.Chart), nil
	}
	if w.Patch != nil {
		return w.Patch.apply(), nil
	}
	return runKustomize(files, w.Kustomize, types.LoadRestrictionsRootOnly)
}

// chartAnswer carries the error as data, because package apart would reduce it to text.
type chartAnswer struct {
	*helmchart.Preview
	Failure *helmchart.RenderError `json:"failure,omitempty"`
}

func answerChart(request *helmchart.Request) chartAnswer {
	preview, err := request.Render()
	if err != nil {
		return chartAnswer{Failure: helmchart.NewRenderError(err)}
	}
	return chartAnswer{Preview: preview}
}

func (r *Renderer) chart(ctx context.Context, w *helmchart.Request) (*helmchart.Preview, error) {
	if r.Apart == nil {
		return w.Render()
	}
	answer := chartAnswer{Preview: &helmchart.Preview{}}
	err := r.Apart.Call(ctx, engineWork{Chart: w}, &answer, nil)
	if err != nil {
		return nil, err
	}
	if answer.Failure != nil {
		return nil, answer.Failure
	}
	return answer.Preview, nil
}

func (r *Renderer) kustomize(ctx context.Context, files fs.FS, folder string) (objects []apart.Tree, err error) {
	if r.Apart == nil {
		return runKustomize(files, folder, cmp.Or(r.restrictions, types.LoadRestrictionsRootOnly))
	}
	err = r.Apart.Call(ctx, engineWork{Kustomize: folder}, &objects, files)
	return objects, err
}

// runKustomize builds a folder and returns its objects, with their origins as annotations.
func runKustomize(files fs.FS, folder string, restrictions types.LoadRestrictions) ([]apart.Tree, error) {
	const build = "/.atoll-build"
	top := fmt.Sprintf("resources: [%q]\nbuildMetadata: [originAnnotations]\n", path.Join("..", folder))
	tree := &kustomizeFS{files: files, extra: map[string][]byte{build + "/kustomization.yaml": []byte(top)}}
	options := krusty.MakeDefaultOptions()
	options.LoadRestrictions = restrictions
	built, err := patch.Kustomize(options, tree, build)
	if err != nil {
		return nil, err
	}
	var objects []apart.Tree
	var bad []error
	for _, res := range built.Resources() {
		textfile.QuoteText(res.YNode()) // what patches inside a kustomization have added
		m, err := res.Map()
		bad = append(bad, err)
		objects = append(objects, apart.Tree{Value: plainNumbers(m)})
	}
	return objects, errors.Join(bad...)
}
