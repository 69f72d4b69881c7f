package render

import (
	"bytes"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/atollhq/atoll/fleet/render/manifest"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/plaintext"
)

// ClearTextAnnotation with the value "allowed" lets a Secret pass that holds nothing worth hiding.
const ClearTextAnnotation = manifest.ClearTextAnnotation

// secretPattern is a text that is a secret wherever it stands.
type secretPattern struct {
	what    string
	pattern *regexp.Regexp
	// prefixes, of which each match begins with one, spare most files the pattern: it takes a second for ten megabytes.
	prefixes string
}

var secretPatterns = sync.OnceValue(func() []secretPattern {
	return []secretPattern{
		{"a private key", regexp.MustCompile(`-----BEGIN [A-Z ]*PRIVATE KEY-----(?:\\[rn]|[\s#"'])*(?:Proc-Type:|[A-Za-z0-9+/]{40})`), "-----BEGIN"},
		{"a key of age", regexp.MustCompile(`AGE-SECRET-KEY-1[0-9A-Z]{50,}`), "AGE-SECRET-KEY-1"},
		{"an access key of AWS", regexp.MustCompile(`\b(?:AKIA|ASIA)[0-9A-Z]{16}\b`), "AKIA ASIA"},
		{"a token of GitHub", regexp.MustCompile(`\bgh[pousr]_[A-Za-z0-9]{36,}\b|\bgithub_pat_[A-Za-z0-9_]{60,}\b`), "ghp_ gho_ ghu_ ghs_ ghr_ github_pat_"},
		{"a token of GitLab", regexp.MustCompile(`\bglpat-[A-Za-z0-9_-]{20,}\b`), "glpat-"},
		{"a token of Slack", regexp.MustCompile(`\bxox[abprs]-[A-Za-z0-9-]{20,}\b`), "xox"},
		{"a token of Google", regexp.MustCompile(`\bAIza[0-9A-Za-z_-]{35}\b`), "AIza"},
	}
})

func (p secretPattern) find(data []byte) [][]int {
	if !slices.ContainsFunc(strings.Fields(p.prefixes), func(prefix string) bool { return bytes.Contains(data, []byte(prefix)) }) {
		return nil
	}
	return p.pattern.FindAllIndex(data, maxSecretsInFile)
}

const encryptHint = "encrypt it to the hub (`atoll fleet secret encrypt FILE`, or sops with age), or keep it out of the repository; then amend the commit (`git commit --amend`), or replace the secret if a Git host has that commit"

// scanSecrets looks for secrets in clear text: in all files, and in the objects that they make.
func (w *work) scanSecrets() {
	patterns := secretPatterns()
	_ = fs.WalkDir(w.fleet.Files, ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || !e.Type().IsRegular() {
			if e != nil && e.IsDir() && name != "." && strings.HasPrefix(path.Base(name), ".") {
				return fs.SkipDir
			}
			return nil // the walk of package repo has seen the same files
		}
		data, err := repo.ReadFile(w.fleet.Files, name)
		data = plaintext.Decode(data)
		if err != nil || isBinary(data) {
			return nil
		}
		for _, p := range patterns {
			for _, at := range p.find(data) {
				w.secretInFile(name, data, at, p)
			}
		}
		return nil
	})
	for _, v := range w.variants {
		w.scanVariant(v)
	}
}

var secretName = regexp.MustCompile(`(?i)(^|_)(password|passwd|secret|secret_key|api_?key|token|private_key)$`)
