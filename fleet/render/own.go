package render

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/atollhq/atoll/fleet/render/repo"
	carried "github.com/atollhq/atoll/manifests"
)

// addOwnKind learns the kinds that sites know besides those of Kubernetes.
func (w *work) addOwnKind() error {
	return errors.Join(w.addKindsOf("cluster-version.yaml"), w.addKindsOf("site-settings.yaml"), w.addKindsOf("devices.yaml"), w.addKindsOf("volume-migration.yaml"))
}

func (w *work) addKindsOf(ownKind string) error {
	data, err := fs.ReadFile(carried.Files, ownKind)
	if err != nil {
		return fmt.Errorf("read the kinds of atoll: %w", err)
	}
	objects, findings := parseObjects(ownKind, data)
	for _, o := range objects {
		if o.kind() != "CustomResourceDefinition" {
			continue
		}
		if err := w.kinds.Add(o.data); err != nil {
			findings = append(findings, repo.Finding{File: ownKind, Text: err.Error()})
		}
		w.server.defines(o)
	}
	return findings.Err()
}
