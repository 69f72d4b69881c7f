package process

import (
	"strings"

	"k8s.io/apimachinery/pkg/util/version"
	servercompatibility "k8s.io/apiserver/pkg/util/compatibility"
	"k8s.io/apiserver/pkg/util/feature"
	"k8s.io/component-base/compatibility"
)

// Emulate does what upstream's --emulated-version=1.minor does: APIs, storage versions and feature gates become those
// of that minor. The gates also reach the kubelet and kube-proxy. Call it before any of the components starts.
func Emulate(minor uint) error {
	effective, gates := servercompatibility.DefaultComponentGlobalsRegistry.ComponentGlobalsOrRegister(
		compatibility.DefaultKubeComponent, servercompatibility.DefaultBuildEffectiveVersion(), feature.DefaultMutableFeatureGate)
	effective.SetEmulationVersion(version.MajorMinor(1, minor))
	return gates.SetEmulationVersionAndMinCompatibilityVersion(effective.EmulationVersion(), effective.MinCompatibilityVersion())
}

// Detached returns a registry with a copy of the feature gates, for a component with a version of its own. Upstream's
// would apply that version to the gates of the whole process, and so end an emulation.
func Detached(component string) compatibility.ComponentGlobalsRegistry {
	registry := Unshared()
	registry.ComponentGlobalsOrRegister(
		component, servercompatibility.DefaultBuildEffectiveVersion(), feature.DefaultMutableFeatureGate.DeepCopy())
	return registry
}

// CheckGates returns why a value of --feature-gates cannot be set. It sets nothing.
func CheckGates(value string) error {
	return feature.DefaultMutableFeatureGate.DeepCopy().Set(strings.ReplaceAll(value, compatibility.DefaultKubeComponent+":", ""))
}
