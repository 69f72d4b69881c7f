package secrets

import (
	"slices"
	"strings"
)

const cipherPrefix = "ENC[AES256_GCM,data:"

// HoldsCiphertext reports whether a text is a value that sops has encrypted, or a file with such values.
func HoldsCiphertext(text string) bool { return strings.Contains(text, cipherPrefix) }

// HoldsVariable reports whether a Secret has the ciphertext of a secret variable, as a rendering for one site does.
func HoldsVariable(object map[string]any) bool {
	entries, _ := object["stringData"].(map[string]any)
	for _, value := range entries {
		if text, _ := value.(string); strings.Contains(text, variablePrefix) {
			return true
		}
	}
	return false
}

// Unquoted lists the encrypted numbers and booleans at places where Kubernetes takes only strings. sops leaves the type
// of a value readable, so this needs no key.
func Unquoted(object map[string]any) [][]string {
	holdsText := object["apiVersion"] == "v1" && (object["kind"] == "Secret" || object["kind"] == "ConfigMap")
	var places [][]string
	for _, l := range leaves(object) {
		isEntry := holdsText && len(l.path) == 2 && slices.Contains([]string{"data", "stringData", "binaryData"}, l.path[0])
		isVariable := strings.HasSuffix(l.aad, ":containers:env:value:") || strings.HasSuffix(l.aad, ":initContainers:env:value:")
		_, kind, _ := strings.Cut(l.text, ",type:")
		if (isEntry || isVariable) && slices.Contains([]string{"int]", "float]", "bool]"}, kind) {
			places = append(places, l.path)
		}
	}
	return places
}
