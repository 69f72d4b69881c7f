package main

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

const index = "docs/README.md"

// linkOrCode matches code too, so that text in code that looks like a link is passed over. Only a link fills the
// groups: "!" for an image, the text, the path and the fragment.
var linkOrCode = regexp.MustCompile("(?s:```.*?```)|`[^`\n]*`|" + `(!?)\[([^\[\]]*)\]\(([^()\s#]*)(#[^()\s]*)?\)`)

// htmlImage matches the form that a page uses to give an image a width.
var htmlImage = regexp.MustCompile(`<img [^>]*?src="([^":]+)"`)

// arrange returns the files of the book's source directory by name.
func arrange(repository fs.FS) (map[string][]byte, error) {
	text, err := fs.ReadFile(repository, index)
	if err != nil {
		return nil, fmt.Errorf("read the index: %w", err)
	}
	summary, pages := navigation(string(text))
	files := map[string][]byte{"SUMMARY.md": []byte(summary)}
	for _, page := range pages {
		if text, err = fs.ReadFile(repository, page); err != nil {
			return nil, fmt.Errorf("read a page that %s lists: %w", index, err)
		}
		relinked, images := relink(page, string(text), pages)
		files[bookPath(page)] = []byte(relinked)
		for _, image := range images {
			if files[bookPath(image)], err = fs.ReadFile(repository, image); err != nil {
				return nil, fmt.Errorf("read an image of %s: %w", page, err)
			}
		}
	}
	return files, nil
}

// navigation turns the index into mdBook's SUMMARY.md. Further pages in a table row nest below the row's first.
func navigation(text string) (summary string, pages []string) {
	summary, pages = "# Summary\n\n[The atoll manual](index.md)\n", []string{index}
	for line := range strings.Lines(text) {
		if title, ok := strings.CutPrefix(line, "## "); ok {
			summary += "\n# " + title + "\n"
		}
		if !strings.HasPrefix(line, "|") {
			continue
		}
		indent := ""
		for _, link := range linkOrCode.FindAllStringSubmatch(line, -1) {
			page := path.Join(path.Dir(index), link[3])
			if path.Ext(page) != ".md" || isURL(link[3]) || slices.Contains(pages, page) {
				continue
			}
			summary += fmt.Sprintf("%s- [%s](%s)\n", indent, link[2], bookPath(page))
			pages, indent = append(pages, page), "  "
		}
	}
	return summary, pages
}

// relink points a page's links at their places in the book. The site does not hold the source tree, so a link into
// that tree becomes the file's path.
func relink(page, text string, pages []string) (relinked string, images []string) {
	toRoot := strings.Repeat("../", strings.Count(bookPath(page), "/"))
	relinked = linkOrCode.ReplaceAllStringFunc(text, func(match string) string {
		link := linkOrCode.FindStringSubmatch(match)
		bang, label, target, fragment := link[1], link[2], link[3], link[4]
		if target == "" || isURL(target) {
			return match
		}
		target = path.Join(path.Dir(page), target)
		switch {
		case bang != "", path.Ext(target) == ".png", path.Base(target) == "openapi.json": // published with the site
			images = append(images, target)
		case slices.Contains(pages, target):
		case strings.Contains(label, "/") && strings.HasPrefix(target, label), label == path.Base(target):
			return "`" + target + "`"
		default:
			return label + " (`" + target + "`)"
		}
		return fmt.Sprintf("%s[%s](%s%s%s)", bang, label, toRoot, bookPath(target), fragment)
	})
	for _, tag := range htmlImage.FindAllStringSubmatch(text, -1) {
		images = append(images, path.Join(path.Dir(page), tag[1]))
	}
	return relinked, images
}

func isURL(target string) bool { return strings.Contains(target, ":") }

func bookPath(name string) string {
	if name == index {
		return "index.md"
	}
	return strings.TrimPrefix(name, "docs/")
}
