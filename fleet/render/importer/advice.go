package importer

import (
	"fmt"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/render/repo"
)

// Remedy is what a person does about a task. TestEveryRemedyWorks follows each one.
type Remedy string

// copiedFiles is the directory of an app into which CopyFiles puts the files.
const copiedFiles = "source"

// The remedies.
const (
	Setting Remedy = "make sure that the app works without the setting; `patches` can change its objects"

	Compare Remedy = "compare `atoll fleet render APP --site SITE` with what the old cluster runs, and correct the app"

	SecretObject Remedy = "take the values from the old file, and encrypt the new one with `atoll fleet secret encrypt FILE` before you commit"
	SecretValue  Remedy = "put the values into a file, encrypt it with `atoll fleet secret encrypt --encrypted-regex '.*' FILE`, " +
		"name it under valuesFiles, and remove the keys elsewhere"
	SecretElsewhere Remedy = "take the value from an encrypted Secret (`atoll fleet secret encrypt FILE`); if it is no secret, " +
		"copy it from the old file"
	SecretVariables Remedy = "take each secret from an encrypted Secret or values file (`atoll fleet secret encrypt FILE`), or, if only Secrets " +
		"use it, declare it with `type: secret` and run `atoll fleet secret import`; declare the other names as plain variables"
	Encrypted Remedy = "add the hub's key to each file, with `sops rotate -i --add-age \"$(atoll fleet secret recipient)\" FILE`"

	Variables  Remedy = "declare them under variables, and give each site its values"
	SiteValues Remedy = "give each site these under variables in its file, and set `type` in app.yaml for a number; the hub shows variables " +
		"in clear text, so take a real secret from an encrypted Secret instead"
	MissingValues   Remedy = "add them under values"
	Template        Remedy = "write ${name} in place of each template, declare it under variables, and give each site its value"
	ChartURL        Remedy = "set chart.repository to the URL that `helm repo add` takes, and run `atoll fleet lock`"
	ChartVersion    Remedy = "set chart.version to the version with that digest, and run `atoll fleet lock`"
	ChartValuesFile Remedy = "copy the file out of the chart (`helm pull --untar`), and name it under valuesFiles"
	ChartOutput     Remedy = "make the same change with `patches`, and put further objects into an app of their own"
	Checksum        Remedy = "download archive.url, and replace HEX by what sha256sum prints for the file"
	CopyFiles       Remedy = "copy them into the directory `" + copiedFiles + "` beside app.yaml"

	Selector   Remedy = "add the sites under targets or overlays, with a selector such as `sites: region=south`"
	ManySites  Remedy = "declare variables for what differs, and give each site its values"
	SecondApp  Remedy = "copy the app for those sites, and give both apps targets that exclude one another"
	Dependency Remedy = "name the apps under dependsOn"
	Combine    Remedy = "write the entries of both under one key"

	UseImport  Remedy = "convert the old repository with `atoll fleet import`, which writes the files for that"
	GiveSource Remedy = "put its files into a directory (`git clone`, `flux pull artifact`), and import again with `--source URL=DIR`"
	GivePath   Remedy = "import again with a `--path SITE=DIR` for each cluster's directory"
	GiveFile   Remedy = "import again with `--clusters FILE`, which has the output of " +
		"`kubectl get secret -n argocd -l argocd.argoproj.io/secret-type=cluster -o yaml`"
	GiveGitRepos Remedy = "import again with `--clusters FILE`, which has the output of " +
		"`kubectl get clusters.fleet.cattle.io,clustergroups,gitrepos -A -o yaml`"
	GiveBase    Remedy = "import again where that address can be reached, without `--fetch=false`"
	Correct     Remedy = "correct that in a copy of the old repository, and import again"
	Unsupported Remedy = "put what it generates into a copy of the old repository as plain manifests, and import again"
)

// task is an entry of todo in app.yaml.
type task struct {
	What string
	Try  string
}

// advice collects the tasks and notes about one object.
type advice struct {
	at    string // the old file and line, or ""
	tasks []task
	notes []string
}

func (a *advice) todo(try Remedy, format string, args ...any) {
	what := repo.Printable(fmt.Sprintf(format, args...))
	if a.at != "" {
		what = repo.Printable(a.at) + ": " + what
	}
	a.tasks = appendNew(a.tasks, task{what, string(try)})
}

func (a *advice) note(format string, args ...any) {
	a.notes = appendNew(a.notes, repo.Printable(fmt.Sprintf(format, args...)))
}

func (a *advice) include(other advice) {
	a.tasks, a.notes = appendNew(a.tasks, other.tasks...), appendNew(a.notes, other.notes...)
}

func noteComments(notes []string) string {
	var text strings.Builder
	for _, note := range notes {
		text.WriteString("# Note: " + note + "\n")
	}
	return text.String()
}

func appendNew[T comparable](list []T, items ...T) []T {
	for _, item := range items {
		if !slices.Contains(list, item) {
			list = append(list, item)
		}
	}
	return list
}
