package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api"
	"github.com/atollhq/atoll/fleet/api/wire"
	"github.com/atollhq/atoll/fleet/cli/hubclient"
	"github.com/atollhq/atoll/fleet/git/signers"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/plaintext"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/remedy"
)

func fleetSource(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "source",
		Usage: "list the Git sources, require signed commits, and unblock a source after a restore",
		Subcommands: []*cli.Command{{
			Name:        "list",
			Usage:       "list sources, their state, and the signer of each head",
			Description: "Example:\n\n   atoll fleet source list",
			Flags:       hubFlags(outputFlag(listFormats)),
			Action: withHub(func(c *cli.Context, h *hubclient.Client) error {
				sources, err := h.Sources(c.Context)
				if err != nil {
					return err
				}
				return printList(c, s, "NAME\tTYPE\tSTATE\tSIGNED BY\tMESSAGE", sources, sourceRow)
			}),
		}, {
			Name:      "verify",
			Usage:     "accept only commits that one of the given keys has signed",
			ArgsUsage: "NAME",
			Description: "The keys replace those listed before. The present head stays; each new head must be signed, and must descend\n" +
				"from the previous one.\n\nExamples:\n\n" +
				"   atoll fleet source verify fleet --keys allowed_signers --keys release.asc\n   atoll fleet source verify fleet --off",
			Flags: hubFlags(
				&cli.StringSliceFlag{Name: "keys", TakesFile: true, Usage: "`FILE` of public keys: allowed_signers, authorized_keys, .pub or armored OpenPGP"},
				&cli.BoolFlag{Name: "off", Usage: "accept unsigned commits again"},
			),
			Action: func(c *cli.Context) error { return verifySource(c, s) },
		}, {
			Name:      "unblock",
			Usage:     "after a restore of the hub, accept a source's commits although other owners' apps go back to the backup",
			ArgsUsage: "NAME",
			Description: "In a fleet with teams, a restored hub refuses a commit while sites may run newer apps of other owners.\n\n" +
				"Example:\n\n   atoll fleet source unblock loyalty",
			Flags: hubFlags(),
			Action: withHubAndName("source", func(c *cli.Context, h *hubclient.Client, name string) error {
				err := h.UnblockSource(c.Context, name, time.Now())
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(s.Out, "Source %s is unblocked. Its next release takes other owners' apps back to the backup, until they push again.\n", name)
				return err
			}),
		}},
	}
}

func sourceRow(source api.Source) []any {
	signer := "not required"
	if source.Spec.Verify != nil {
		signer = cmp.Or(source.Status.SignedBy, "no listed key")
	}
	message := wire.OneLine(source.Status.Message)
	if report := source.Status.CommitStatus; report != nil && report.Message != "" {
		message = strings.TrimPrefix(message+"; commit statuses are not posted: "+repo.Printable(report.Message), "; ")
	}
	if w := source.Status.Withheld; w != nil {
		message = strings.TrimPrefix(message+"; commit "+prose.ShortCommit(w.Commit)+" is withheld: "+w.Reason, "; ")
	}
	return []any{source.Name, source.Spec.Type, cmp.Or(source.Status.State, "-"), signer, message}
}

func verifySource(c *cli.Context, s Streams) error {
	name, err := oneArgument(c, "source")
	if err != nil {
		return err
	}
	paths := c.StringSlice("keys")
	if c.Bool("off") == (len(paths) > 0) {
		return argument.Wrong(remedy.Wrap(errors.New("give either --keys or --off"), "atoll fleet source verify %s --keys FILE", name))
	}
	var keys []byte
	var noneUsable bool
	result := "Source " + name + " accepts unsigned commits."
	if len(paths) > 0 {
		var list *signers.List
		if keys, list, err = readSigningKeys(paths); err != nil {
			return err
		}
		signedBy, usable := list.Describe(time.Now())
		noneUsable = usable == 0
		result = fmt.Sprintf("Source %s keeps its present head, and accepts a new one only if it is signed by:\n  %s", name, strings.Join(signedBy, "\n  "))
	}
	h, err := connectHub(c)
	if err != nil {
		return err
	}
	if err := h.SetSigningKeys(c.Context, name, keys); err != nil {
		return err
	}
	_, err = fmt.Fprintln(s.Out, result)
	if noneUsable { // no refusal: listing the revocation of the only key has to work
		fmt.Fprintf(s.Err, "Warning: no listed key can sign now, so source %s refuses every new commit; run this command again with a valid key\n", name)
	}
	return err
}

// readSigningKeys joins key files. It parses them first, so that a private key never leaves this machine.
func readSigningKeys(paths []string) ([]byte, *signers.List, error) {
	var joined []byte
	files := map[string][]byte{}
	for _, path := range paths {
		f, err := os.Open(path)
		if err != nil {
			return nil, nil, fmt.Errorf("read the keys: %w", err)
		}
		data, err := io.ReadAll(io.LimitReader(f, signers.MaxBytes+1))
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, nil, fmt.Errorf("read the keys: %w", err)
		}
		if _, repeated := files[path]; !repeated {
			files[path] = data
			joined = append(append(joined, plaintext.Decode(data)...), '\n')
		}
	}
	list, err := signers.Parse(files)
	return joined, list, err
}
