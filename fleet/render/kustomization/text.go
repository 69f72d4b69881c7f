package kustomization

import (
	"bufio"
	"bytes"
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
	"sigs.k8s.io/kustomize/api/konfig"
	"sigs.k8s.io/kustomize/kyaml/kio"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/render/textfile"
	"github.com/atollhq/atoll/internal/yamlfile"
)

func findingOf(file string, p *yamlfile.Problem) repo.Finding {
	return repo.Finding{File: file, Line: p.Line, Text: p.Text, Try: p.Try}
}

// decode makes kustomize see the text of a file that it parses, and returns that text. A file that only has CRLF
// stays as it is: kustomize reads that, and a generator may carry the same file.
func (p *preparer) decode(file string, data []byte) []byte {
	text := textfile.Decode(data)
	if bytes.Equal(text, data) || bytes.Equal(text, bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))) {
		return data
	}
	p.files.Add(file, text)
	return text
}

// configuration is file for schemas and the settings of transformers.
func (p *preparer) configuration(ctx context.Context, d *document, at repo.Finding, name string) string {
	name = p.file(ctx, d, at, name)
	full := path.Join(d.dir, name)
	data, err := repo.ReadFile(p.files, full)
	if err != nil {
		return name // kustomize reports it
	}
	problem := textfile.Pointer(p.decode(full, data))
	if problem != nil {
		p.findings = append(p.findings, findingOf(full, problem))
	}
	return name
}

// env is file for a generator's env file.
func (p *preparer) env(ctx context.Context, d *document, at repo.Finding, name string) string {
	return p.decodeEnv(d, p.file(ctx, d, at, name))
}

func (p *preparer) decodeEnv(d *document, name string) string {
	return p.withStandIn(d, name, func(data []byte) ([]byte, error) {
		text, full := textfile.Decode(data), path.Join(d.dir, name)
		if problem := textfile.Check(text); problem != nil { // kustomize would quote the line, which may be a password
			p.findings = append(p.findings, findingOf(full, problem))
		}
		p.warnIfEmpty(full, text)
		p.warnOfEnvLines(full, text)
		if bytes.Equal(text, data) {
			return nil, nil
		}
		return text, nil
	})
}

// shellSyntax matches a line whose value a shell or Compose would read without its quotes, comment or last spaces.
var shellSyntax = regexp.MustCompile(`^\s*[^#=\s]+=(".*"|'.*'|.*\s#.*|.*\s)$`)

// warnOfEnvLines quotes no line, because a value may be a password.
func (p *preparer) warnOfEnvLines(file string, text []byte) {
	lines := bytes.Split(text, []byte("\n"))
	if i := slices.IndexFunc(lines, func(line []byte) bool { return len(line) >= bufio.MaxScanTokenSize }); i >= 0 {
		p.noteIgnored(repo.Finding{File: file, Line: i + 1,
			Text: "kustomize ignores a line of 64 KiB or more, and all lines below",
			Try:  "move the value into a file of its own, and list that under the generator's files"})
	}
	if i := slices.IndexFunc(lines, shellSyntax.Match); i >= 0 {
		p.warnings = append(p.warnings, repo.Finding{File: file, Line: i + 1,
			Text: "kustomize takes quotes, a comment and trailing spaces for part of the value",
			Try:  "remove them from this line and any below, unless they belong to the value"})
	}
}

// noteIgnored only warns of a fetched file, which the author cannot correct.
func (p *preparer) noteIgnored(f repo.Finding) {
	if strings.Contains(f.File, fetch.MountDir) {
		p.warnings = append(p.warnings, f)
	} else {
		p.ignored = append(p.ignored, f)
	}
}

// warnIfEmpty names a file as a failed export leaves it. Sites would delete what the file held.
func (p *preparer) warnIfEmpty(file string, text []byte) {
	if len(text) == 0 && !strings.Contains(file, fetch.MountDir) {
		p.warnings = append(p.warnings, repo.Finding{File: file, Text: "is empty",
			Try: "restore its content, or remove the file from the kustomization"})
	}
}

// checkData objects to a pointer among a generator's files.
func (p *preparer) checkData(file string) {
	data, _ := repo.ReadFile(p.files, file) // kustomize reports the error
	if problem := textfile.Pointer(data); problem != nil {
		p.objections = append(p.objections, findingOf(file, problem))
	}
}

// reencode gives kustomize a manifest as repo.ParseYAML has read it, where kustomize would read the file differently.
func (p *preparer) reencode(file string, data []byte, docs []repo.Document) {
	if slices.Contains(konfig.RecognizedKustomizationFileNames(), path.Base(file)) {
		return // a kustomization must stay as it was checked
	}
	// kustomize would take the comments that sops writes into lists for items.
	differs := bytes.Contains(data, []byte(",type:comment]"))
	var roots []*yaml.Node
	for _, d := range docs {
		if d.Root.ShortTag() != "!!null" {
			differs, roots = textfile.QuoteText(d.Root) || differs, append(roots, d.Root)
		}
	}
	// Its reader cuts the text at lines of dashes, and so loses or refuses some documents of valid YAML.
	reader := kio.ByteReader{Reader: bytes.NewReader(data), OmitReaderAnnotations: true, DisableUnwrapping: true}
	if seen, err := reader.Read(); !differs && err == nil && len(seen) == len(roots) {
		return
	}
	text, err := yamlfile.Rewrite(roots...)
	if err != nil {
		p.refuse(repo.Finding{File: file}, err)
	}
	p.written.Add(file, data)
	p.files.Add(file, text)
}
