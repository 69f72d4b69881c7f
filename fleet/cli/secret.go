package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/atollhq/atoll/fleet/api/hubapi"
	"github.com/atollhq/atoll/fleet/secrets"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/yamlfile"
)

func recipientOf(c *cli.Context) (hubapi.Recipient, error) {
	h, err := connectHub(c)
	if err != nil {
		return hubapi.Recipient{}, err
	}
	return h.SecretsRecipient(c.Context, c.String("team"))
}

func secretTeamFlag() cli.Flag {
	return &cli.StringFlag{Name: "team", Usage: "use the key of this team (default: your only team, unless you may push to the fleet's repository)"}
}

func fleetSecret(s Streams) *cli.Command {
	return &cli.Command{
		Name:  "secret",
		Usage: "encrypt secrets for the repository, so that only the hub and the target sites can read them",
		Subcommands: []*cli.Command{
			{
				Name:        "recipient",
				Usage:       "print the public age keys of the hub and its regions, for use with sops",
				Description: "Example:\n\n   sops encrypt --in-place --age $(atoll fleet secret recipient) --encrypted-regex '^(data|stringData)$' apps/pos/db.yaml",
				Flags:       hubFlags(secretTeamFlag(), outputFlag(allFormats)),
				Action: func(c *cli.Context) error {
					r, err := recipientOf(c)
					if err != nil {
						return err
					}
					return printAs(s, c.String("output"), r, func(w io.Writer) error {
						_, err := fmt.Fprintln(w, strings.Join(hubKeys(s, r), ","))
						return err
					})
				},
			},
			{
				Name:      "encrypt",
				Usage:     "encrypt data and stringData of the objects in a file, as sops does",
				ArgsUsage: "FILE",
				Description: "The file is replaced. With -, standard input is encrypted to standard output.\n" +
					"Anyone who holds a recipient's private key can edit the result with sops.\n\nExamples:\n\n   atoll fleet secret encrypt apps/pos/db.yaml\n   kubectl create secret generic db --from-literal password=... --dry-run=client -o yaml | atoll fleet secret encrypt - > apps/pos/db.yaml",
				Flags: hubFlags(
					secretTeamFlag(),
					&cli.StringSliceFlag{Name: "recipient", Usage: "additional public age key (age1...) that can decrypt the file; repeatable"},
					&cli.StringFlag{Name: "encrypted-regex", Usage: "regular expression for the keys whose values are encrypted", Value: secrets.EncryptedKeys},
				),
				Action: func(c *cli.Context) error {
					file, err := oneArgument(c, "file")
					if err != nil {
						return err
					}
					return encryptFile(c, s, file)
				},
			},
			secretImport(s),
			secretReencrypt(s),
		},
	}
}

// mostManifest bounds a file that is encrypted.
const mostManifest = 4 << 20

func encryptFile(c *cli.Context, s Streams, file string) error {
	in, mode := s.In, os.FileMode(0o644)
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return err
		}
		defer f.Close()
		if info, err := f.Stat(); err == nil {
			mode = info.Mode().Perm()
		}
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, mostManifest+1))
	if err != nil {
		return err
	}
	if len(text) > mostManifest {
		return fmt.Errorf("%s has more than %d bytes", file, mostManifest)
	}
	if bad := yamlfile.Check(text); bad != nil {
		return bad.Err(file)
	}
	r, err := recipientOf(c)
	if err != nil {
		return err
	}
	out, err := secrets.Encrypt(text, append(hubKeys(s, r), c.StringSlice("recipient")...), c.String("encrypted-regex"), time.Now())
	if err != nil {
		if err = fmt.Errorf("encrypt %s: %w", file, err); remedy.Of(err) != "" {
			return err
		}
		return remedy.Wrap(err, "write a Secret with stringData; for Helm values, pass --encrypted-regex '.*'")
	}
	if file == "-" {
		_, err := s.Data().Write(out)
		return err
	}
	path, err := filepath.EvalSymlinks(file)
	if err != nil {
		return err
	}
	if err := writeFile(path, out, mode); err != nil {
		return err
	}
	if r.Team != "" {
		fmt.Fprintf(s.Err, "%s is encrypted for team %s\n", file, r.Team)
		return nil
	}
	fmt.Fprintf(s.Err, "%s is encrypted\n", file)
	return nil
}
