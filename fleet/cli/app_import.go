package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/atollhq/atoll/fleet/cli/compose"
	"github.com/atollhq/atoll/fleet/render"
	"github.com/atollhq/atoll/fleet/render/repo"
	"github.com/atollhq/atoll/internal/argument"
	"github.com/atollhq/atoll/internal/prose"
	"github.com/atollhq/atoll/internal/quantity"
	"github.com/atollhq/atoll/internal/remedy"
	"github.com/atollhq/atoll/internal/term"
)

func appImport(s Streams) *cli.Command {
	return &cli.Command{
		Name:      "import",
		Usage:     "translate a Compose project into an app of plain manifests",
		ArgsUsage: "FILE... | DIR",
		Description: "Later files override earlier ones. A directory stands for its compose.yaml and compose.override.yaml.\n" +
			"Passwords are encrypted to the hub. Each key that cannot be translated is listed with a remedy; nothing is\n" +
			"written then, and the exit code is 3. Notes on standard error say where the app differs from Docker.\n\n" +
			"Examples:\n\n   atoll fleet app import ../till/compose.yaml\n" +
			"   atoll fleet app import --name till --image api=hub.example.com/api:2.4 --volume-size data=20Gi ../till",
		Flags: hubFlags(
			&cli.StringFlag{Name: "name", Usage: "name of the app and its namespace (default: the project's name)"},
			&cli.StringFlag{Name: "dir", Usage: "directory to create (default: apps/NAME)"},
			&cli.StringSliceFlag{Name: "profile", Usage: "include the services of this profile; repeatable"},
			&cli.StringSliceFlag{Name: "env-file", Usage: "read variables from this file instead of the project's .env; repeatable"},
			&cli.StringSliceFlag{Name: "env", Usage: "take the variable of this name from your shell, which is otherwise not read; repeatable"},
			&cli.StringSliceFlag{Name: "image", Usage: "SERVICE=IMAGE, for a service that Compose builds or to replace its image; repeatable"},
			&cli.StringSliceFlag{Name: "volume-size", Usage: "SIZE of all volumes, or VOLUME=SIZE; repeatable (default: " + compose.DefaultVolumeSize + ")"},
			&cli.StringSliceFlag{Name: "secret", Usage: "also encrypt the variable or mounted file of this name; repeatable"},
			&cli.StringSliceFlag{Name: "plain", Usage: "do not encrypt the mounted files with this name or pattern, such as 'region_*.toml'; repeatable"},
			&cli.StringSliceFlag{Name: "data", Usage: "make replicated volumes of the bind mounts at or below this path; repeatable"},
			&cli.StringSliceFlag{Name: "seed", Usage: "VOLUME or VOLUME=SERVICE, to copy the image's files into the new volume as Docker does; repeatable"},
			&cli.StringSliceFlag{Name: "user", Usage: "SERVICE=UID or SERVICE=UID:GID, in place of a user name; repeatable"},
			&cli.StringSliceFlag{Name: "task", Usage: "run this service once, as a Job; repeatable"},
			&cli.StringSliceFlag{Name: "worker", Usage: "restart this service whenever it exits; repeatable"},
			&cli.StringSliceFlag{Name: "recipient", Usage: "additional public age key (age1...) that can decrypt the Secrets; repeatable"},
			&cli.StringFlag{Name: "hub-recipient", Usage: "the hub's public age key, to import without asking the hub"},
			&cli.BoolFlag{Name: "allow-privileged", Usage: "accept host paths, host namespaces and privileges, and lift Pod Security for the app's namespace"},
		),
		Action: func(c *cli.Context) error {
			options, err := importOptions(c)
			if err != nil {
				return argument.Wrong(err)
			}
			err = importApp(c, s, options)
			if refused := (repo.Findings{}); errors.As(err, &refused) {
				fmt.Fprintln(s.Out, refused)
				fmt.Fprintf(s.Err, "%s; nothing was written\n", prose.Count(len(refused), "problem"))
				return term.ErrProblems
			}
			return err
		},
	}
}

func importOptions(c *cli.Context) (o compose.Options, err error) {
	o = compose.Options{
		Paths: c.Args().Slice(), EnvFiles: c.StringSlice("env-file"), Profiles: c.StringSlice("profile"),
		Shell: os.LookupEnv, FromShell: c.StringSlice("env"), Name: c.String("name"), Secrets: c.StringSlice("secret"),
		AllowPrivileged: c.Bool("allow-privileged"), VolumeSizes: map[string]resource.Quantity{}, Images: map[string]string{},
		Plain: c.StringSlice("plain"), Data: c.StringSlice("data"), Tasks: c.StringSlice("task"), Workers: c.StringSlice("worker"),
		Seeds: map[string]string{}, Users: map[string]string{},
	}
	if len(o.Paths) == 0 {
		return o, remedy.Wrap(errors.New("name a Compose file or its directory"), "atoll fleet app import compose.yaml")
	}
	for _, word := range c.StringSlice("image") {
		service, image, _ := strings.Cut(word, "=")
		if o.Images[service] = image; image == "" {
			return o, remedy.Wrap(fmt.Errorf("--image %s is not SERVICE=IMAGE", word), "write it like api=hub.example.com/api:2.4")
		}
	}
	for _, word := range c.StringSlice("user") {
		service, id, _ := strings.Cut(word, "=")
		if o.Users[service] = id; id == "" {
			return o, remedy.Wrap(fmt.Errorf("--user %s is not SERVICE=UID", word), "write it like db=999 or db=999:999")
		}
	}
	for _, word := range c.StringSlice("seed") {
		volume, service, _ := strings.Cut(word, "=")
		o.Seeds[volume] = service
	}
	for _, word := range c.StringSlice("volume-size") {
		volume, text, named := strings.Cut(word, "=")
		if !named {
			volume, text = "", word
		}
		// The lower bound also catches Docker's 512m, which to Kubernetes is half a byte.
		size, err := quantity.Parse(text)
		if o.VolumeSizes[volume] = size; err != nil || size.Cmp(resource.MustParse("16Mi")) < 0 {
			return o, remedy.Wrap(fmt.Errorf("--volume-size %s is not a size of at least 16Mi", word), "write it like 512Mi or data=20Gi")
		}
	}
	return o, nil
}

func importApp(c *cli.Context, s Streams, options compose.Options) error {
	app, err := compose.Import(c.Context, options)
	if err != nil {
		return err
	}
	dir := filepath.Clean(cmp.Or(c.String("dir"), filepath.Join("apps", app.Name)))
	if _, err := os.Lstat(dir); err == nil {
		return remedy.Wrap(fmt.Errorf("%s already exists", dir), "import into another --dir, and compare the two")
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	hubKey := c.String("hub-recipient")
	if app.HasSecrets() && hubKey == "" {
		r, err := recipientOf(c)
		if err != nil {
			return remedy.Wrap(fmt.Errorf("get the hub's key for the project's secrets: %w", err),
				"or pass --hub-recipient with the key that `atoll fleet secret recipient` prints")
		}
		hubKey = r.Recipient
	}
	files, err := app.Files(append([]string{hubKey}, c.StringSlice("recipient")...), time.Now())
	if err != nil {
		return err
	}
	warnings, err := createApp(c.Context, dir, files)
	if err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintln(s.Out, filepath.Join(dir, name))
	}
	if app.HasSecrets() && len(c.StringSlice("recipient")) == 0 {
		warnings = append(warnings, "only the hub can decrypt secret-*.yaml; to read or edit these files, import with --recipient and your own age key")
	}
	for _, note := range slices.Concat(app.Notes, warnings) {
		fmt.Fprintln(s.Err, "note:", note)
	}
	fmt.Fprintf(s.Err, "Next: read the notes, set `targets` in %s unless every site should run the app, and run `atoll fleet plan`.\n",
		filepath.Join(dir, "app.yaml"))
	return nil
}

// createApp checks the files as the only app of a temporary repository, and then renames them into place. The directory
// thus appears whole or not at all, and never with a token that the plan would find only after a commit.
func createApp(ctx context.Context, dir string, files map[string][]byte) (warnings []string, err error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return nil, err
	}
	staging, err := os.MkdirTemp(filepath.Dir(dir), ".import-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(staging)) }()
	staged := filepath.Join(staging, "app")
	if err := errors.Join(os.Mkdir(staged, 0o755), os.WriteFile(filepath.Join(staging, repo.FleetFile), []byte("fleet: 1\n"), 0o600)); err != nil {
		return nil, err
	}
	for name, content := range files {
		if err := writeFile(filepath.Join(staged, name), content, 0o644); err != nil {
			return nil, err
		}
	}
	_, result, findings := render.ForWorkstation(true).Check(ctx, os.DirFS(staging), nil, render.Index{})
	for i, f := range findings {
		findings[i] = repo.Finding{File: "the generated " + filepath.Base(f.File), Key: f.Key, Text: f.Text,
			Try: "correct the value in the Compose file; for a secret, pass --secret with the name of its variable or file"}
	}
	if len(findings) > 0 {
		return nil, findings
	}
	return result.Plan.Warnings, os.Rename(staged, dir)
}
