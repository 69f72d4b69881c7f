package repo

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// Times, days and dates are rewritten to the one form that the Window kind and sites of every version read. Text that
// has no meaning, or two, is returned as it is, for CheckWindow to refuse.

func canonicalTime(text string) string {
	compact := strings.ToLower(strings.Join(strings.Fields(text), ""))
	for _, layout := range []string{"15:04", "15:04:00", "3pm", "3:04pm", "3:04:00pm"} {
		if t, err := time.Parse(layout, compact); err == nil {
			return t.Format("15:04")
		}
	}
	return text
}

// canonicalEnd also reads 24:00. A start at 24:00 would move the rule to another day than the one that it names.
func canonicalEnd(text string) string {
	if text == "24:00" || text == "24:00:00" {
		return "00:00"
	}
	return canonicalTime(text)
}

// canonicalDate reads dates that begin with the year or name the month. 01/02/2030 differs between countries.
func canonicalDate(text string) string {
	for _, layout := range []string{"2006-1-2", "2006/1/2", "2 Jan 2006", "2 January 2006", "Jan 2, 2006", "January 2, 2006"} {
		if t, err := time.Parse(layout, text); err == nil {
			return t.Format(time.DateOnly)
		}
	}
	return text
}

// canonicalDays reads days and ranges of days that are separated by commas, such as "Mon-Wed, friday".
func canonicalDays(text string) (days []string) {
	for part := range strings.SplitSeq(text, ",") {
		from, to, isRange := strings.Cut(strings.ReplaceAll(part, "–", "-"), "-")
		if !isRange {
			to = from
		}
		first, last := weekday(from), weekday(to)
		if first < 0 || last < 0 || (isRange && first == last) { // Mon-Mon is one day, or all
			days = append(days, strings.TrimSpace(part))
			continue
		}
		for i := range (last-first+7)%7 + 1 {
			days = append(days, ((first + i) % 7).String()[:3])
		}
	}
	return days
}

// weekday returns the day whose English name begins with text, of three letters or more; otherwise -1.
func weekday(text string) time.Weekday {
	text = strings.ToLower(strings.TrimSpace(text))
	for day := range time.Saturday + 1 {
		if len(text) >= 3 && strings.HasPrefix(strings.ToLower(day.String()), text) {
			return day
		}
	}
	return -1
}

// wholeNumber also reads digits in quotes, and 10% under a key that is a percentage.
func (v value) wholeNumber() (n int64, err error) {
	if v.node.Tag == "!!int" {
		err = v.node.Decode(&n)
		return n, err
	}
	text := v.node.Value
	if strings.HasSuffix(strings.ToLower(v.key), "percent") {
		text = strings.TrimSpace(strings.TrimSuffix(text, "%"))
	}
	return strconv.ParseInt(text, 10, 64)
}

// labelValue reads `tier: 2` and `canary: true` as they are written, because a label can only be text.
func (v value) labelValue() string {
	if !v.null() && v.node.Kind == yaml.ScalarNode {
		return v.node.Value
	}
	return v.text()
}

// formatLimit writes a duration as a person would type it.
func formatLimit(d time.Duration) string {
	const day = 24 * time.Hour
	if d > 0 && d%day == 0 {
		return fmt.Sprintf("%dd", d/day)
	}
	return strings.Replace(d.String(), "m0s", "m", 1)
}
