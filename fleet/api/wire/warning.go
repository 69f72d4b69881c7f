package wire

import "strings"

// WarningMark precedes the warning at the end of AppStatus.Text.
const WarningMark = "warning: "

// WithWarning returns the status with a warning, which also ends its text. A long text gives up half of its room.
func (a AppStatus) WithWarning(warning string) AppStatus {
	if warning == "" {
		return a
	}
	mark := WarningMark
	if a.Text != "" {
		mark = "; " + mark
	}
	if text, room := []rune(a.Text), max(MaxText-len([]rune(mark+warning)), MaxText/2); len(text) > room {
		a.Text = string(text[:room-len("...")]) + "..."
	}
	before := OneLine(a.Text+mark) + " "
	a.Text = OneLine(before + warning)
	a.Facts.Warning = strings.TrimPrefix(a.Text, before)
	return a
}

// Warning returns the app's warning, or "".
func (a AppStatus) Warning() string { return a.Facts.Warning }

// WithoutWarning returns the status with only the text that explains its State.
func (a AppStatus) WithoutWarning() AppStatus {
	if text, ends := strings.CutSuffix(a.Text, a.Facts.Warning); ends && a.Facts.Warning != "" {
		a.Text = strings.TrimSuffix(strings.TrimSuffix(text, WarningMark), "; ")
	}
	a.Facts.Warning = ""
	return a
}
