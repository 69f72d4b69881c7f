package render

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/apart"
	"github.com/atollhq/atoll/fleet/render/helm/helmchart"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// valuesLayer is one values file, or the values in app.yaml, as Helm reads it.
type valuesLayer struct {
	json  json.RawMessage
	file  string
	lines []string // of a values file
	line  int      // in app.yaml
}

func (l valuesLayer) encrypted() bool { return secrets.EncryptedValues(l.json) != nil }

func (l valuesLayer) tree() (tree helmchart.Values) {
	_ = wire.Unmarshal(l.json, &tree) // ParseValues wrote it
	return tree
}

func (l valuesLayer) finding(at []string, text, try string) repo.Finding {
	return repo.Finding{File: l.file, Line: max(l.line, lineOf(l.lines, at)), Key: strings.Join(at, "."), Text: text, Try: try}
}

func asWritten(layers []valuesLayer) []json.RawMessage {
	var all []json.RawMessage
	for _, l := range layers {
		all = append(all, l.json)
	}
	return all
}

// readValues reads the app's values and those of its overlays; later ones win.
func readValues(fleet *repo.Fleet, v *variant) (layers []valuesLayer, findings repo.Findings) {
	sources := slices.Clone(v.app.Values)
	for _, o := range v.applied() {
		sources = append(sources, o.Values...)
	}
	for _, source := range sources {
		layer, bad := readLayer(fleet, v.app, source)
		layers, findings = append(layers, layer), append(findings, bad...)
	}
	return layers, findings
}

func readLayer(fleet *repo.Fleet, app *repo.App, source repo.Values) (valuesLayer, repo.Findings) {
	layer, text := valuesLayer{file: app.File, line: source.Line}, []byte(source.Text)
	var err error
	switch {
	case source.File != "":
		text, err = repo.ReadFile(filesOf(fleet, app), source.File)
		text = textfile.Decode(text)
		layer = valuesLayer{file: source.File, lines: strings.Split(string(text), "\n")}
		// This reading gives lines to syntax errors, and bounds aliases before Helm's parser sees them.
		if _, bad := repo.ParseYAML(source.File, text); len(bad) > 0 {
			return layer, bad
		}
	case source.Text == "": // an App that a program has built
		text, err = json.Marshal(source.Inline)
	}
	if err == nil {
		layer.json, err = helmchart.ParseValues(text)
	}
	if err == nil {
		layer.json, err = secrets.ValuesWithoutComments(layer.json)
	}
	if err != nil {
		return layer, repo.Findings{layer.finding(nil, err.Error(), "write a mapping of values, and save the file as UTF-8")}
	}
	if places := secrets.Places(layer.tree()); len(places) > 0 && !layer.encrypted() {
		return layer, repo.Findings{layer.finding(places[0], "is encrypted, but sops' metadata is not beside it",
			"keep the whole file as sops wrote it, and name it under valuesFiles")}
	}
	return layer, nil
}

// warnOfHiddenValues names an encrypted value that a later layer leaves empty, as an import does.
func (w *work) warnOfHiddenValues(v *variant) {
	if v.app.Engine != repo.Helm {
		return
	}
	layers, _ := readValues(w.fleet, v) // the build has reported the findings
	for i, l := range layers {
		for _, at := range secrets.Places(secrets.EncryptedValues(l.json)) {
			for _, later := range layers[i+1:] {
				parent, _ := dryrun.At(later.tree(), at[:len(at)-1]).(helmchart.Values)
				value, given := parent[at[len(at)-1]]
				if given && (value == nil || value == "") {
					w.warnOf(later.finding(at, "is empty, and hides the encrypted value in "+l.file, "remove the key"))
				}
			}
		}
	}
}

// previewChart renders a chart. Encrypted values are placeholders, so that neither the bundle nor the plan depends on a
// secret, and a laptop without the hub's key gets the same digests.
func (r *Renderer) previewChart(ctx context.Context, v *variant, request helmchart.Request, layers []valuesLayer) (*helmchart.Preview, repo.Findings) {
	encrypted := slices.ContainsFunc(layers, valuesLayer.encrypted)
	if encrypted && !r.Accepted {
		if findings := r.checkDecrypted(ctx, v, request, layers); len(findings) > 0 {
			return nil, findings
		}
	}
	return r.previewWithPlaceholders(ctx, v, request, layers)
}

func (r *Renderer) previewWithPlaceholders(ctx context.Context, v *variant, request helmchart.Request, layers []valuesLayer) (*helmchart.Preview, repo.Findings) {
	encrypted := slices.ContainsFunc(layers, valuesLayer.encrypted)
	request.SkipSchema = request.SkipSchema || encrypted
	var omitted []string
	request.Chart.Values, omitted = withPlaceholders(layers, false)
	preview, err := r.chart(ctx, &request)
	if err != nil && len(omitted) > 0 && !errors.Is(err, apart.ErrTooMuch) { // the chart may require one of them
		request.Chart.Values, _ = withPlaceholders(layers, true)
		preview, err = r.chart(ctx, &request)
	}
	if err != nil {
		v.greedy = errors.Is(err, apart.ErrTooMuch)
		f := templateFinding(v, err)
		if encrypted {
			f.Try += "; the plan has placeholders for encrypted values, so keep values that are not secret in a clear file"
		}
		return nil, repo.Findings{f}
	}
	if len(omitted) > 0 {
		v.warnings = append(v.warnings, repo.Finding{File: v.app.File, Text: "sites use the encrypted values " + someOf(omitted) +
			", but this plan does not: keep values that are not secret in a clear file"})
	}
	return preview, nil
}

// withPlaceholders replaces the encrypted values that are named like secrets, or all of them. The others are omitted, because
// a chart's default is a better guess at a size or a switch than a placeholder is.
func withPlaceholders(layers []valuesLayer, all bool) (values []json.RawMessage, omitted []string) {
	for _, l := range layers {
		tree := secrets.EncryptedValues(l.json)
		if tree == nil {
			values = append(values, l.json)
			continue
		}
		var fake []secrets.Value
		for _, at := range secrets.Places(tree) {
			cipher := textAt(tree, at...)
			secret := slices.ContainsFunc(at, secretWord.MatchString) && !strings.HasSuffix(cipher, "type:bool]")
			parent, inMap := dryrun.At(tree, at[:len(at)-1]).(helmchart.Values)
			if !secret {
				omitted = append(omitted, strings.Join(at, "."))
			}
			if !secret && !all && inMap {
				delete(parent, at[len(at)-1])
				continue
			}
			fake = append(fake, secrets.Value{Path: at, Value: placeholderFor(cipher)})
		}
		_ = secrets.Put(tree, fake)   // every place was listed above
		text, _ := json.Marshal(tree) // it was decoded from JSON
		values = append(values, text)
	}
	return values, omitted
}

// placeholderFor changes with the ciphertext, so that the plan shows what a new secret changes. The text is valid both as
// base64 and as a name.
func placeholderFor(cipher string) any {
	switch {
	case strings.HasSuffix(cipher, "type:bool]"):
		return true
	case strings.HasSuffix(cipher, "type:int]"), strings.HasSuffix(cipher, "type:float]"):
		return 1
	}
	return "encrypted" + wire.DigestOf([]byte(cipher)).Hex()[:7]
}

// checkDecrypted renders the chart once with its real values, and discards the output. The text of an error is discarded
// too: a template can put a secret there in any encoding.
func (r *Renderer) checkDecrypted(ctx context.Context, v *variant, request helmchart.Request, layers []valuesLayer) repo.Findings {
	for _, l := range layers {
		if l.encrypted() && len(secrets.Places(l.tree())) == 0 {
			return repo.Findings{l.finding(nil, "sops has processed this file but encrypted none of its values",
				"encrypt the clear file with --encrypted-regex '.*': a .sops.yaml for Secrets matches only data and stringData")}
		}
	}
	if r.Secrets == nil {
		v.warnings = append(v.warnings, repo.Finding{File: v.app.File, Text: "its encrypted values are checked by the hub only: use `git push -o plan hub HEAD:refs/heads/plan`"})
		return nil
	}
	for _, l := range layers {
		text := l.json
		if tree := secrets.EncryptedValues(l.json); tree != nil {
			values, err := r.Secrets(tree)
			if r.isOtherHubs(v, err) {
				v.warnings = append(v.warnings, l.finding(nil, otherHubsSecret, ""))
				return nil
			}
			if err == nil {
				err = secrets.Put(tree, values)
			}
			if err == nil {
				text, err = json.Marshal(tree)
			}
			if err != nil {
				return repo.Findings{l.finding(nil, err.Error(), encryptionRemedy(err))}
			}
			for _, s := range values {
				v.helm.secretBytes += len(fmt.Sprint(s.Value))
			}
		}
		request.Chart.Values = append(request.Chart.Values, text)
	}
	preview, err := r.chart(ctx, &request)
	if err == nil && len(preview.Problems) == 0 {
		return nil
	}
	f := repo.Finding{File: v.app.File, Text: "the chart fails with the decrypted values; the message is withheld because it may quote a secret",
		Try: "see the message with `sops decrypt FILE | helm template CHART -f -`"}
	switch {
	case err == nil:
	case errors.Is(err, apart.ErrTooMuch), errors.Is(err, helmchart.ErrInvalidChart):
		v.greedy = errors.Is(err, apart.ErrTooMuch)
		f = templateFinding(v, err)
	case errors.Is(err, helmchart.ErrSchema):
		f.Text = "the decrypted values do not satisfy " + helmchart.SchemaFile + "; the message is withheld because it may quote a secret"
	default:
		// An error that the placeholders cause as well is safe to show.
		request.SkipSchema = true
		request.Chart.Values, _ = withPlaceholders(layers, true)
		if _, same := r.chart(ctx, &request); same != nil && same.Error() == err.Error() {
			f = templateFinding(v, same)
		}
	}
	return repo.Findings{f}
}

// someOf names the first few of a list.
func someOf(names []string) string {
	text := strings.Join(names[:min(len(names), mostNamed)], ", ")
	if more := len(names) - mostNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
