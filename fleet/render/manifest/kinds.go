package manifest

import (
	"cmp"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/internal/mcs"
	"github.com/atollhq/atoll/internal/contract/annotation"
	"github.com/atollhq/atoll/internal/contract/appcert"
	"github.com/atollhq/atoll/internal/contract/settings"
	"github.com/atollhq/atoll/pkg/kube/dryrun"
)

// The annotations by which an author excuses an object from a check. Package render documents them.
const (
	SchemaAnnotation    = "fleet.atoll.dev/schema"
	ClearTextAnnotation = "fleet.atoll.dev/clear-text"
)

// PodTemplateAt returns where a kind has the metadata and spec of its pods.
func PodTemplateAt(i ID) (path []string, ok bool) {
	switch i.Group + "/" + i.Kind {
	case "/Pod":
		return nil, true
	case "/ReplicationController", "apps/Deployment", "apps/ReplicaSet", "apps/DaemonSet", "apps/StatefulSet", "batch/Job":
		return []string{"spec", "template"}, true
	case "batch/CronJob":
		return []string{"spec", "jobTemplate", "spec", "template"}, true
	}
	return nil, false
}

// Claims returns a claim itself, or the claim templates of a workload.
func Claims(data wire.Manifest) (claims []wire.Manifest) {
	if data["kind"] == "PersistentVolumeClaim" {
		return []wire.Manifest{data}
	}
	templates, _ := dryrun.At(data, []string{"spec", "volumeClaimTemplates"}).([]any)
	for _, template := range templates {
		if claim, ok := template.(wire.Manifest); ok {
			claims = append(claims, claim)
		}
	}
	return claims
}

// ClassOf returns the StorageClass that a claim names, or "".
func ClassOf(claim wire.Manifest) string { return Text(claim, "spec", "storageClassName") }

// IngressClass returns the class that an Ingress names, or "".
func IngressClass(m wire.Manifest) string {
	return cmp.Or(Text(m, "spec", "ingressClassName"), Annotation(m, annotation.LegacyClass))
}

// Overflows reports whether an object is an Ingress with annotations that sites before 0.4 would ignore.
func Overflows(m wire.Manifest) bool {
	if !Is(m, "networking.k8s.io", "Ingress") {
		return false
	}
	annotations, _ := Metadata(m)["annotations"].(wire.Manifest)
	for key := range annotations {
		if annotation.IsOverflow(key) {
			return true
		}
	}
	return false
}

// WantsNetwork is settings.WantsNetwork for any object.
func WantsNetwork(m wire.Manifest) bool {
	annotations, _ := Metadata(m)["annotations"].(wire.Manifest)
	_, annotated := annotations[settings.NetworkAnnotation]
	return annotated && Is(m, "", "Service")
}

// WantsCertificate reports whether an object is a Service that asks its site for a certificate.
func WantsCertificate(m wire.Manifest) bool {
	return Annotation(m, appcert.Annotation) != "" && Is(m, "", "Service")
}

// CertificateSecret returns the Secret that a site creates for a Service.
func CertificateSecret(service wire.Manifest) ID {
	return ID{Kind: "Secret", Namespace: IDOf(service).Namespace, Name: Annotation(service, appcert.Annotation)}
}

// IsRelayed reports whether an object is an export or import that is meant for atoll.
func IsRelayed(m wire.Manifest) bool {
	var annotations map[string]string
	return mcs.Defines(IDOf(m).Group, Kind(m)) && Convert(Metadata(m)["annotations"], &annotations) && mcs.Annotated(annotations)
}
