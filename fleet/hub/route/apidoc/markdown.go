package apidoc

import (
	_ "embed"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/atollhq/atoll/fleet/hub/route"
)

//go:embed intro.txt
var intro string

// Markdown returns the reference page, with all routes.
func Markdown(groups []route.Group) []byte {
	page := []byte(intro)
	for _, group := range groups {
		var table, sections strings.Builder
		for _, row := range group.Routes {
			if row.Name != "" {
				writeSection(&sections, &row)
				continue
			}
			if table.Len() == 0 {
				table.WriteString("\n| Route | Purpose | Caller | Scope | Handling |\n|---|---|---|---|---|\n")
			}
			fmt.Fprintf(&table, "| `%s` | %s | %s | %s | %s |\n",
				row.Pattern, row.Summary, caller(row.Caller), row.Scope, handling(&row))
		}
		page = fmt.Appendf(page, "\n## %s\n%s%s", group.Title, &table, &sections)
	}
	return page
}

func writeSection(b *strings.Builder, row *route.Route) {
	fmt.Fprintf(b, "\n### %s\n\n`%s`: %s.\n\n", row.Name, row.Pattern, row.Summary)
	fact := func(name, value string) {
		if value != "" {
			fmt.Fprintf(b, "- %s: %s\n", name, value)
		}
	}
	fact("Caller", caller(row.Caller))
	fact("Scope", string(row.Scope))
	fact("Handling", handling(row))
	if row.Request != nil {
		fact("Request", typeName(reflect.TypeOf(row.Request)))
	}
	for _, response := range row.Handler.Responses {
		body := response.MediaType
		if response.Body != nil {
			body = typeName(response.Body)
		}
		fact("Response", strings.TrimSuffix(fmt.Sprintf("%d, %s", response.Status, body), ", "))
	}
	if len(row.Query) > 0 {
		b.WriteString("\n| Query parameter | Meaning |\n|---|---|\n")
	}
	for _, p := range row.Query {
		name := join("`"+p.Name+"`", p.Type, when(p.Required, "required"), when(p.Repeated, "repeatable"))
		fmt.Fprintf(b, "| %s | %s |\n", name, p.Summary)
	}
}

func typeName(t reflect.Type) string {
	switch t = indirect(t); {
	case schemaName(t) != "":
		return "`" + schemaName(t) + "`"
	case t.Kind() == reflect.Slice:
		return "an array of " + typeName(t.Elem())
	case strings.HasPrefix(t.Name(), "Items["):
		return "a list of " + typeName(t.Field(0).Type.Elem())
	}
	return "JSON"
}

func caller(c route.Caller) string {
	p := c.Permission
	if p == nil {
		return c.Rule
	}
	return join(fmt.Sprintf("`%s` on `%s`", p.Verb, p.Resource)+when(p.Teams, " or a role in a team"),
		when(p.SiteVerb != "", "with the right to "+p.SiteVerb+" the site"), when(c.Rule != "", "and "+c.Rule))
}

func handling(row *route.Route) string {
	return join(when(row.Leader, "leader"), when(row.Session, "session"),
		when(row.Region == route.Relay || row.Region == route.Reach, "relayed"),
		when(row.Region == route.AtRegion, "region only"))
}

func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}

func join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ", ")
}
