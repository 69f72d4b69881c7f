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

// secretInFile judges a key or token at data[at[0]:at[1]]. One in a comment, or in a chart's own files, is most likely a
// third party's example, and gets a warning.
func (w *work) secretInFile(name string, data []byte, at []int, what string) {
	if bytes.HasSuffix(data[at[0]:at[1]], []byte("EXAMPLE")) || w.fileAllowed(name) {
		return
	}
	before := data[:at[0]]
	f := repo.Finding{File: name, Line: bytes.Count(before, []byte("\n")) + 1, Text: "holds " + what + " in clear text"}
	allow := fmt.Sprintf("if it is no secret, add %s to an app.yaml", allowEntry("clearText", "/"+name))
	comment := bytes.HasPrefix(bytes.TrimSpace(before[bytes.LastIndexByte(before, '\n')+1:]), []byte("#"))
	if comment || w.chartsOwn(name) {
		f.Text += "; " + allow
		w.warn(f.String())
		return
	}
	f.Try = encryptHint + "; " + allow
	w.add(f)
}

// fileAllowed reports whether an app allows clear text in a file, or in a directory that holds it.
func (w *work) fileAllowed(name string) bool {
	for _, app := range slices.Concat(w.fleet.Apps, w.fleet.Owner.Waiting()) {
		for _, pattern := range app.Allow.ClearText {
			if !path.IsAbs(pattern) {
				pattern = path.Join("/", app.Dir, pattern)
			}
			for p := "/" + name; p != "/"; p = path.Dir(p) {
				if matches, _ := path.Match(path.Clean(pattern), p); matches { // repo has checked the pattern
					return true
				}
			}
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
