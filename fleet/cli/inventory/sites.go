package inventory

import (
	"fmt"
	"slices"
	"time"
	_ "time/tzdata" // Windows has no zone database

	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/atollhq/atoll/fleet/internal/timezone"
)

// Site is what the rows of one site say about it.
type Site struct {
	Name      string
	Line      int // of its first row
	TimeZone  string
	Labels    map[string]string
	Variables map[string]Cell
}

// Cell is a value and its place. Only the repository knows the type of a variable.
type Cell struct {
	Text   string
	Line   int
	Column string
}

// Sites returns the sites in the order of their first rows. A site may have several rows, one per machine: a value
// needs to stand in only one of them, and they must not contradict each other.
func (f *File) Sites() ([]Site, []Problem) { return f.sites(colLabel, colVariable, colTimeZone) }

// SiteSecrets is Sites with the columns of secrets as the only variables.
func (f *File) SiteSecrets() ([]Site, []Problem) {
	sites, problems := f.sites(colSecret)
	if f.column(colSecret).index < 0 {
		problems = append(problems, Problem{Line: f.table.HeaderLine, Text: "the header has no column of secrets", Try: "name it like secret:terminalKey"})
	}
	return sites, byLine(problems)
}

// sites reads the columns of some kinds.
func (f *File) sites(kinds ...string) ([]Site, []Problem) {
	problems := slices.Clone(f.problems)
	columns := slices.DeleteFunc(slices.Clone(f.columns), func(c column) bool {
		if !slices.Contains(kinds, c.kind) {
			return true
		}
		if c.kind == colLabel && len(validation.IsQualifiedName(c.key)) > 0 {
			problems = append(problems, Problem{f.table.HeaderLine, c.title, "does not name a valid label", "write it like label:region"})
			return true
		}
		return false
	})
	type place struct{ site, column int }
	var sites []Site
	index, first := map[string]int{}, map[place]Cell{}
	for _, r := range f.table.Rows {
		name, ok := row{r, f, &problems}.site()
		if !ok {
			continue
		}
		if _, seen := index[name]; !seen {
			index[name] = len(sites)
			sites = append(sites, Site{Name: name, Line: r.Line, Labels: map[string]string{}, Variables: map[string]Cell{}})
		}
		for _, c := range columns {
			cell, at := Cell{r.Cells[c.index], r.Line, c.title}, place{index[name], c.index}
			earlier, seen := first[at]
			text, try := "", ""
			switch {
			case cell.Text == "":
			case !seen:
				first[at] = cell
				text, try = sites[at.site].set(c, cell)
			case earlier.Text != cell.Text:
				text, try = fmt.Sprintf("differs from line %d, which is the same site", earlier.Line), "make them equal, or leave one empty"
			}
			if text != "" {
				problems = append(problems, Problem{r.Line, c.title, text, try})
			}
		}
	}
	return sites, byLine(problems)
}

// set stores a value, or returns its problem and the remedy.
func (s *Site) set(c column, cell Cell) (text, try string) {
	switch c.kind {
	case colTimeZone:
		if _, err := time.LoadLocation(cell.Text); err != nil || cell.Text == "Local" {
			return "is not an IANA time zone", "write it like Europe/Berlin or America/Chicago"
		}
		s.TimeZone = cell.Text
	case colLabel:
		if len(validation.IsValidLabelValue(cell.Text)) > 0 {
			return "is not a valid label value", "use up to 63 ASCII letters, digits, dashes, dots and underscores; put other text in a variable"
		}
		s.Labels[c.key] = cell.Text
	default:
		s.Variables[c.key] = cell
	}
	return "", ""
}

// noteZones names each doubtful time zone once, at its first row.
func (f *File) noteZones(c column) {
	seen := map[string]bool{}
	for _, r := range f.table.Rows {
		if text, try := timezone.Doubt(r.Cells[c.index]); text != "" && !seen[text] {
			seen[text] = true
			f.Notes = append(f.Notes, fmt.Sprintf("line %d, column %s: %s; %s", r.Line, c.title, text, try))
		}
	}
}
