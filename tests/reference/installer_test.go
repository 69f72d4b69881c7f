package reference_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The texts of this file write a backquote as ~, because a raw string cannot hold one.
const installerIntro = `# Installer variables

<!-- Generated from scripts/install.sh by scripts/reference. Do not edit. -->

~install.sh~ installs a node or a hub as a systemd or OpenRC service, or upgrades it in place. A hub serves the script at
~/install.sh~. Variables and arguments configure it:

~~~sh
curl -sfL https://hub.example/install.sh | sudo INSTALL_ATOLL_SYMLINK=skip sh -s - server --tls-san shop.example
~~~

A variable marked as saved applies to later runs of the installer until you set it again.
A switch is on when set to ~true~, ~yes~ or ~1~. An unknown ~INSTALL_ATOLL_~ variable is an error.

| Variable | Saved | Description |
|---|---|---|
`

const installerOutro = `
## Environment of the service

The installer copies these variables into the service's environment file, which only root can read:

%s

Set one to the empty string to remove it. ~ATOLL_URL~ makes a new node an agent unless the arguments name a role.
A flag that holds a secret, such as ~--token~, moves from the command line into this file.
[Settings](config.md) lists the ~ATOLL_~ variables.
`

// installerPage takes from the script its variables, their descriptions in its header, which of them it saves, and
// what it passes to the service.
func installerPage(t *testing.T) string {
	script := read(t, "scripts/install.sh")
	find := func(pattern string) string {
		m := regexp.MustCompile(pattern).FindStringSubmatch(script)
		if m == nil {
			t.Fatalf("nothing in scripts/install.sh matches %s", pattern)
		}
		return m[1]
	}
	// The script saves these two in another way.
	saved := append(strings.Fields(find(`for ss_name in ([^;]+);`)), "exec", "type")
	page := installerIntro
	for name := range strings.FieldsSeq(find(`(?m)^known="([^"]+)"`)) {
		variable := "INSTALL_ATOLL_" + name
		description := find(`(?m)^#.* ` + variable + `(?:=true)? {2,}(.+?)(?: {2,}|$)`)
		keep := ""
		if slices.Contains(saved, strings.ToLower(name)) {
			keep = "yes"
		}
		page += row(codes(variable), keep, description)
	}
	passed := strings.ReplaceAll(find(`(?s)is_saved\(\) \{.*? in\s+([^)]+)\) true`), "?", "")
	page += fmt.Sprintf(installerOutro, codes(strings.Split(passed, " | ")...))
	return strings.ReplaceAll(page, "~", "`")
}
