package compose

import (
	"bytes"
	"encoding/json"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/render/repo"
)

const timeZoneFile = "timezone"

// timeZone replaces a mount of the host's time zone, which would make the whole namespace privileged.
func (t *translator) timeZone(b bindMount) {
	s := b.service
	if s.Environment["TZ"] != nil {
		t.note(b.key(), b.name, "not mounted; the service's own TZ applies, which needs tzdata in the image")
		return
	}
	t.note(b.key(), b.name, "not mounted; TZ is set to the site's time zone, which needs tzdata in the image")
	name, isNew := t.reserve("config", timeZoneFile, "the site's time zone")
	if t.usesTimeZone = true; isNew {
		t.add(timeZoneFile, &corev1.ConfigMap{
			TypeMeta: kind("v1", "ConfigMap"), ObjectMeta: metav1.ObjectMeta{Name: name},
			Data: map[string]string{"TZ": "${" + repo.VariableTimeZone + "}"},
		})
	}
	s.main.EnvFrom = []corev1.EnvFromSource{{ConfigMapRef: &corev1.ConfigMapEnvSource{LocalObjectReference: corev1.LocalObjectReference{Name: name}}}}
}

// exemptFromSubstitution keeps the containers' own ${...} as written in an app that uses a site's variable.
func (t *translator) exemptFromSubstitution() {
	for file, objects := range t.objects {
		if !t.usesTimeZone || file == timeZoneFile+".yaml" {
			continue
		}
		for _, object := range objects {
			text, _ := json.Marshal(object) // encode reports the error
			if meta, ok := object.(metav1.Object); ok && bytes.Contains(text, []byte("${")) {
				meta.SetAnnotations(map[string]string{wire.VariablesAnnotation: "off"})
			}
		}
	}
}
