package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/checktest"
	"github.com/atollhq/atoll/internal/cmdline"
)

// notCommands are the messages and markers that the manual quotes, and that begin with the word atoll.
var notCommands = []string{"atoll is not running on this machine", "atoll run order 1"}

var (
	codeSpan    = regexp.MustCompile("`([^`]+)`")
	codeFence   = regexp.MustCompile("^\\s*```(\\w*)")
	placeholder = regexp.MustCompile(`\$|\.\.\.|^[A-Z][A-Z_/:=-]*$`)
	incomplete  = regexp.MustCompile(`needs an argument|needs a value|Required flag`)
	remark      = regexp.MustCompile(` \([^()]*\)`)
	// choices matches a flag's help that ends with all its values, as in "role to grant: viewer, operator or admin".
	choices = regexp.MustCompile(`: ((?:\w+, )*\w+ or \w+)$`)
	// shellToken is a word with its quotes, a redirection with its target, or an operator.
	shellToken   = regexp.MustCompile(`\d?[<>]+&?\s*[^\s()|;&]*|(?:"[^"]*"|'[^']*'|[^\s"'()|;&<>])+|[()|;&]`)
	substitution = regexp.MustCompile(`[$<]\(([^()]*)\)`)
	redirection  = regexp.MustCompile(`^\d?[<>]`)
	// commandPrefix matches the words that may precede a command's name.
	commandPrefix = regexp.MustCompile(`^(\$|!|sudo|exec|time|if|until|while|do|then|sh|ssh|\w+@\w+|\w+=.*)$`)
)

// quotedCommand is a command line of atoll in a page. One that stands in prose may lack values and required flags.
type quotedCommand struct {
	line    int
	args    []string
	inProse bool
}

// atollCommands returns the arguments of each call of atoll in a line of shell. The installer passes its own on.
func atollCommands(line string) (calls [][]string) {
	line = substitution.ReplaceAllStringFunc(line, func(inner string) string {
		calls = append(calls, atollCommands(inner[2:len(inner)-1])...)
		return "$OUTPUT"
	})
	var words []string
	for _, token := range append(shellToken.FindAllString(line, -1), ";") {
		comment := strings.HasPrefix(token, "#")
		switch {
		case comment, len(token) == 1 && strings.Contains("()|;&", token):
			if len(words) > 2 && words[0] == "-s" && words[1] == "-" { // curl ... | sh -s - server
				calls = append(calls, words[2:])
			} else if len(words) > 1 && slices.Contains([]string{"atoll", "install.sh"}, path.Base(words[0])) {
				calls = append(calls, words[1:])
			}
			words = nil
		case redirection.MatchString(token), len(words) == 0 && commandPrefix.MatchString(token):
		default:
			words = append(words, strings.NewReplacer(`"`, "", "'", "").Replace(token))
		}
		if comment {
			break
		}
	}
	return calls
}

func quotedCommands(page string) (found []quotedCommand) {
	fenced, language, continued := false, "", ""
	for i, line := range strings.Split(page, "\n") {
		add := func(text string, inProse bool) {
			for _, args := range atollCommands(text) {
				found = append(found, quotedCommand{i + 1, args, inProse})
			}
		}
		if fence := codeFence.FindStringSubmatch(line); fence != nil {
			fenced, language = !fenced, fence[1]
		} else if !fenced || language == "text" {
			for _, span := range codeSpan.FindAllStringSubmatch(line, -1) {
				if !slices.Contains(notCommands, span[1]) {
					add(strings.ReplaceAll(span[1], `\|`, "|"), true)
				}
			}
		} else if start, continues := strings.CutSuffix(line, `\`); continues {
			continued += start
		} else {
			add(continued+line, false)
			continued = ""
		}
	}
	return found
}

// disarm replaces every action with a check of the flags' values, also those of hidden commands.
func disarm(commands []*cli.Command) {
	for _, c := range commands {
		c.Before, c.After = nil, nil
		if c.Action != nil {
			c.Action = checkChoices
		}
		disarm(c.Subcommands)
	}
}

func checkChoices(c *cli.Context) error {
	for _, f := range c.Command.Flags {
		text, ok := f.(*cli.StringFlag)
		if !ok || c.String(text.Name) == text.Value {
			continue
		}
		list, value := choices.FindStringSubmatch(remark.ReplaceAllString(text.Usage, "")), c.String(text.Name)
		if list != nil && !placeholder.MatchString(value) && !slices.Contains(regexp.MustCompile(", | or ").Split(list[1], -1), value) {
			return fmt.Errorf("--%s is %s, not %q", text.Name, list[1], value)
		}
	}
	return nil
}

// check parses the command as the binary would, and runs nothing. A warning, as of a stray argument, is an error.
func (q quotedCommand) check(t *testing.T) error {
	var warnings strings.Builder
	app := newApp(Streams{Out: io.Discard, Err: &warnings})
	disarm(app.Commands)
	for _, c := range app.Commands {
		argument.InAnyOrder(c)
	}
	err := cmdline.Run(t.Context(), app, append([]string{"atoll"}, q.args...))
	if err == nil {
		if warnings.Len() > 0 {
			return errors.New(strings.TrimSpace(warnings.String()))
		}
		return nil
	}
	var value string
	if _, notValue := fmt.Sscanf(err.Error(), "invalid value %q", &value); notValue == nil && placeholder.MatchString(value) {
		return nil
	}
	if q.inProse && incomplete.MatchString(err.Error()) {
		return nil
	}
	return err
}

func TestManualCommandsParse(t *testing.T) {
	repository := os.DirFS("../..")
	pages, err := fs.Glob(repository, "*.md")
	checktest.NoError(t, err)
	checktest.NoError(t, fs.WalkDir(repository, "docs", func(name string, _ fs.DirEntry, err error) error {
		if path.Ext(name) == ".md" {
			pages = append(pages, name)
		}
		return err
	}))
	count := 0
	for _, name := range pages {
		page, err := fs.ReadFile(repository, name)
		checktest.NoError(t, err)
		for _, q := range quotedCommands(string(page)) {
			count++
			if err := q.check(t); err != nil {
				t.Errorf("%s:%d: atoll %s: %v", name, q.line, strings.Join(q.args, " "), err)
			}
		}
	}
	t.Logf("%d command lines in %d pages", count, len(pages))
	if count < 500 {
		t.Errorf("found only %d command lines: the pages are no longer read correctly", count)
	}
}

func TestManualCommandsFindMistakes(t *testing.T) {
	sh := func(text string) string { return "```sh\n" + text + "\n```" }
	for page, want := range map[string]string{
		sh(`(umask 077 && sudo A="b c" atoll token site >token) # atoll nothing`): "",
		sh(`atoll fleet hub set --order "$N" europe 2>&1 | grep atoll`):           "",
		"Run `atoll fleet site show -o`.":                                         "",
		sh("atoll fleet site show -o"):                                            "needs an argument",
		"Run `sudo atoll stauts`.":                                                "no command",
		"Run `atoll fleet site shwo a`.":                                          "no command",
		sh("atoll fleet site show a \\\n  --colour"):                              "not defined",
		sh(`X=$(./atoll fleet site list -o xml)`):                                 "xml",
		sh("atoll fleet site list --phase Gone"):                                  "Gone",
		sh("atoll fleet site list south"):                                         "unused argument",
		sh("atoll fleet user grant ann --role boss"):                              "boss",
		sh("sudo sh install.sh hub --colour"):                                     "not defined",
		sh("curl URL | sudo sh -s - server --colour"):                             "colour",
	} {
		found := quotedCommands(page)
		if len(found) != 1 {
			t.Errorf("%q has the commands %v", page, found)
		} else if err := found[0].check(t); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", page, err, want)
		}
	}
}
