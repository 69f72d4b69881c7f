package main

import (
	"cmp"
	"context"
	"fmt"
	"image"
	"image/color"
	"image/png"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/atollhq/atoll/fleet/hub/dashboard/dashboardtest"
	"github.com/atollhq/atoll/tests/dashboard/browser"
)

var pictures = []struct {
	name, path, shows string
	dark              bool
	width, height     int
}{
	{"fleet", "/ui/", ".lanes", false, 1440, 900},
	{"fleet-dark", "/ui/?group=region", ".lanes", true, 1440, 900},
	{"wall", "/ui/?wall", ".lanes", true, 1920, 1080},
	{"rollout", "/ui/rollouts/r-000042", ".diff", false, 1440, 900},
	{"site", "/ui/sites/store-00000", "[aria-label=Events] tbody", false, 1440, 900},
	{"alerts", "/ui/alerts", ".alert", false, 1440, 900},
	{"audit", "/ui/audit?site=store-00000", ".events", false, 1440, 620},
	{"enrolment", "/ui/enrolment", "[aria-label=Tokens] tbody", false, 1440, 720},
	{"phone", "/ui/", ".lanes", false, 390, 844},
}

// settled is true two frames later, when what a page does after its last change is on the screen.
const settled = `new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => done(true))))`

// take looks at the pages with a browser and keeps what is seen.
func take(folder, address string) error {
	b, err := browser.Open(context.Background(), 1440, 900)
	if err != nil {
		return err
	}
	defer b.Close()
	if err := b.SignIn(address+"/ui/", dashboardtest.Admin); err != nil {
		return err
	}
	if err := b.Await(`document.querySelector(".lanes")`); err != nil {
		return err
	}
	for _, p := range pictures {
		file := filepath.Join(folder, p.name+".png")
		for _, step := range []func() error{
			func() error { return b.Dark(p.dark) },
			func() error { return b.Size(p.width, p.height) },
			func() error { return b.Go(address + p.path) },
			func() error { return b.Await(fmt.Sprintf("document.querySelector(%q)", p.shows)) },
			func() error { return b.Eval(settled, new(bool)) },
			func() error { return b.Shot(file) },
			func() error { return shrink(file) },
		} {
			if err := step(); err != nil {
				return fmt.Errorf("take %s: %w", file, err)
			}
		}
	}
	return nil
}

// shrink gives a picture its 256 most frequent colours, which is a third of the size. Pages have few; the others are edges of letters.
func shrink(file string) error {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	from, err := png.Decode(f)
	_ = f.Close()
	if err != nil {
		return err
	}
	often := map[color.Color]int{}
	for y := range from.Bounds().Dy() {
		for x := range from.Bounds().Dx() {
			often[from.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(often), func(a, b color.Color) int { return cmp.Compare(often[b], often[a]) })
	to := image.NewPaletted(from.Bounds(), colours[:min(256, len(colours))])
	nearest := map[color.Color]uint8{}
	for _, c := range colours {
		nearest[c] = uint8(to.Palette.Index(c))
	}
	for y := range from.Bounds().Dy() {
		for x := range from.Bounds().Dx() {
			to.SetColorIndex(x, y, nearest[from.At(x, y)])
		}
	}
	f, err = os.Create(file)
	if err != nil {
		return err
	}
	encoder := png.Encoder{CompressionLevel: png.BestCompression}
	if err := encoder.Encode(f, to); err != nil {
		_ = f.Close()
		return err
	}
	return f.Close()
}
