package render

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// maxSecretsInFile bounds the findings of one kind in one file.
const maxSecretsInFile = 20

func isBinary(data []byte) bool { return bytes.IndexByte(data[:min(len(data), 8000)], 0) >= 0 }

// isExample, inComment and finding take a key or token at data[at[0]:at[1]].
func isExample(data []byte, at []int) bool {
	return bytes.HasSuffix(data[at[0]:at[1]], []byte("EXAMPLE"))
}

func inComment(data []byte, at []int) bool {
	before := data[:at[0]]
	return bytes.HasPrefix(bytes.TrimSpace(before[bytes.LastIndexByte(before, '\n')+1:]), []byte("#"))
}

func (p secretPattern) finding(name string, data []byte, at []int) repo.Finding {
	return repo.Finding{File: name, Line: bytes.Count(data[:at[0]], []byte("\n")) + 1, Text: "holds " + p.what + " in clear text"}
}

func allowFileHint(name string) string {
	return fmt.Sprintf("if it is no secret, add %s to an app.yaml", allowEntry("clearText", "/"+name))
}

// secretInFile judges a key or token. One in a comment, or in a chart's own files, may have been accepted long ago, which
// a rendering cannot tell. It gets a warning here, and the hub refuses the commit that adds it.
func (w *work) secretInFile(name string, data []byte, at []int, p secretPattern) {
	if isExample(data, at) || w.fileAllowed(name) {
		return
	}
	f, allow := p.finding(name, data, at), allowFileHint(name)
	if inComment(data, at) || w.chartsOwn(name) {
		f.Text += "; the hub refuses a commit that adds one; " + allow
		w.warn(f.String())
		return
	}
	f.Try = encryptHint + "; " + allow
	w.add(f)
}

// fileAllowed reports whether an app allows clear text in a file, or in a directory that holds it.
func (w *work) fileAllowed(name string) bool {
	for _, app := range slices.Concat(w.fleet.Apps, w.fleet.Owner.Waiting()) {
		if slices.ContainsFunc(app.Allow.ClearText, func(pattern string) bool { return allowsFile(app.Dir, pattern, name) }) {
			return true
		}
	}
	return false
}

func allowsFile(appDir, pattern, name string) bool {
	if !path.IsAbs(pattern) {
		pattern = path.Join("/", appDir, pattern)
	}
	for p := "/" + name; p != "/"; p = path.Dir(p) {
		if matches, _ := path.Match(path.Clean(pattern), p); matches { // a malformed pattern allows nothing
			return true
		}
	}
	return false
}

// chartsOwn reports whether a file belongs to a chart, and is not the user's app.yaml or values.
func (w *work) chartsOwn(name string) bool {
	if slices.ContainsFunc(w.variants, func(v *variant) bool {
		return v.app.File == name || slices.ContainsFunc(v.helm.values, func(l valuesLayer) bool { return l.file == name })
	}) {
		return false
	}
	for dir := name; strings.Contains(dir, "/"); {
		if dir = path.Dir(dir); fileExists(w.fleet.Files, path.Join(dir, "Chart.yaml")) {
			return true
		}
	}
	return false
}
