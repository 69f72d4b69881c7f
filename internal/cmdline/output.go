package cmdline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/remedy"
)

type outputFlag struct {
	*cli.StringFlag
	formats []string
}

// Output declares --output and -o, with the formats besides table. Run refuses any other format before the command
// acts, because some results, such as a new token, can be printed only once.
func Output(formats ...string) cli.Flag {
	f := &outputFlag{formats: append([]string{"table"}, formats...)}
	f.StringFlag = &cli.StringFlag{Name: "output", Aliases: []string{"o"}, Usage: "format: " + f.choices(), Value: "table"}
	return f
}

func (f *outputFlag) choices() string {
	last := len(f.formats) - 1
	return strings.Join(f.formats[:last], ", ") + " or " + f.formats[last]
}

// attachedOutput reads kubectl's spelling -ojson.
func attachedOutput(flags []cli.Flag, arg string) (item, bool) {
	f, declared := findFlag(flags, "o").(*outputFlag)
	format, attached := strings.CutPrefix(arg, "-o")
	if !declared || !attached || (format != "wide" && !slices.Contains(f.formats, format)) {
		return item{}, false
	}
	return item{[]string{"-o=" + format}, f, format}, true
}

// checkOutput checks the last --output, which is the one that counts.
func (l *line) checkOutput() error {
	for n, i := range slices.Backward(l.items) {
		f, ok := i.flag.(*outputFlag)
		switch {
		case !ok:
			continue
		case slices.Contains(f.formats, i.value):
		case i.value == "wide", i.value == "": // this table has no further columns
			l.items[n].text = []string{"--" + flagName(i.text[0]), "table"}
		default:
			return argument.Wrong(remedy.Wrap(fmt.Errorf("there is no output format %q", i.value), "use %s", f.choices()))
		}
		break
	}
	return nil
}
