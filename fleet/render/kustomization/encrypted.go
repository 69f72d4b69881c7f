package kustomization

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/fetch"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
)

// secretEnv is file for an env file of a secretGenerator, which sops may have encrypted.
func (p *preparer) secretEnv(ctx context.Context, d *document, at repo.Finding, name string) string {
	return p.decodeEnv(d, p.withStandIn(d, p.file(ctx, d, at, name), p.encrypted.Env))
}

// secretFile is keyedFile for a secretGenerator, whose files sops may have encrypted.
func (p *preparer) secretFile(ctx context.Context, d *document, at repo.Finding, source string) string {
	source = p.keyedFile(ctx, d, at, source)
	key, name, ok := strings.Cut(source, "=")
	if !ok {
		key, name = path.Base(source), source
	}
	local := p.withStandIn(d, name, func(data []byte) ([]byte, error) { return p.encrypted.File(key, name, data), nil })
	if local == name {
		return source
	}
	return key + "=" + local
}

// withStandIn returns the name of a stand-in if standIn makes one of the file. The file itself stays, because
// another generator may read it too.
func (p *preparer) withStandIn(d *document, name string, standIn func([]byte) ([]byte, error)) string {
	full := path.Join(d.dir, name)
	inside := !path.IsAbs(name) && fs.ValidPath(full) && (d.dir == "." || strings.HasPrefix(full, d.dir+"/"))
	if !inside {
		return name // kustomize refuses it
	}
	data, err := repo.ReadFile(p.files, full)
	if err != nil {
		return name // kustomize reports it
	}
	replacement, err := standIn(data)
	if err != nil {
		p.refuse(repo.Finding{File: full}, err)
	}
	if replacement == nil {
		return name
	}
	local := fmt.Sprintf("%s/%.6x-%s", fetch.MountDir, sha256.Sum256(replacement), shortName(name))
	p.files.Add(path.Join(d.dir, local), replacement)
	d.changed = true
	return local
}

// checkIdentities refuses objects whose kind or name is encrypted, as they are after a plain `sops encrypt`. kustomize
// panics on the commas in such values.
func (p *preparer) checkIdentities(docs []repo.Document) {
	for _, d := range docs {
		var object struct {
			Kind     string
			Metadata struct{ Name, Namespace string }
		}
		if d.Root == nil || d.Root.Decode(&object) != nil {
			continue // not an object
		}
		if slices.ContainsFunc([]string{object.Kind, object.Metadata.Name, object.Metadata.Namespace}, secrets.IsCipher) {
			p.refuse(repo.Finding{File: d.File, Line: d.Root.Line}, remedy.Wrap(errors.New("the object's kind or name is encrypted too"),
				"sops encrypt --encrypted-regex '%s' FILE", secrets.EncryptedKeys))
		}
	}
}
