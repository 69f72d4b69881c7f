package importer

import (
	"bytes"
	"cmp"
	"regexp"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

var kustomizeCommand = regexp.MustCompile(`^((/usr)?(/bin/)?(ba)?sh -e?c )?kustomize build( --enable-helm| --load-restrictor[= ]LoadRestrictionsNone| \./?)*$`)

// runsKustomize reports whether the repository defines a plugin, and each definition does nothing but build the kustomization.
func (im *importer) runsKustomize(name string) bool {
	if im.plugins == nil {
		im.plugins = map[string]bool{}
		for _, file := range im.old.yamlFiles(".") {
			if data, _ := repo.ReadFile(im.Files, file); bytes.Contains(data, []byte("generate:")) { // an unreadable file defines none
				im.addPlugins("", parse(data))
			}
		}
	}
	return im.plugins[name]
}

// addPlugins finds the definitions in a ConfigManagementPlugin, in a ConfigMap, and in the values of Argo CD's chart.
func (im *importer) addPlugins(name string, node any) {
	if text, isText := node.(string); isText && strings.Contains(text, "generate:") && strings.Contains(text, "\n") {
		im.addPlugins("", parse([]byte(text)))
	}
	tree, _ := node.(Tree)
	if generate := get[Tree](tree, "generate"); generate != nil {
		words := strings.Fields(strings.Join(append(takeTexts(generate, "command"), takeTexts(generate, "args")...), " "))
		name = strings.TrimSuffix(cmp.Or(nameOfRef(tree), name)+"-"+textOf(tree["version"]), "-")
		others, defined := im.plugins[name]
		im.plugins[name] = (others || !defined) && tree["init"] == nil && kustomizeCommand.MatchString(strings.Join(words, " "))
		return
	}
	for key, child := range childrenOf(node) {
		im.addPlugins(cmp.Or(pick(key == "spec", nameOf(tree)), key), child)
	}
}
