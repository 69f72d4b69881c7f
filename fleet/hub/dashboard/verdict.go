package dashboard

import "time"

// The values of Verdict.Answer and Trade.Answer that decide a site's health.
const (
	answerYes     = "yes"
	answerRisk    = "risk"
	answerNo      = "no"
	answerUnknown = "unknown"
)

// Verdict is a site's own answer to whether it can trade. The zero value stands for a site that sends none.
type Verdict struct {
	Answer string `json:"answer"` // yes, risk, no or unknown
	Text   string `json:"text"`
	Remedy string `json:"remedy,omitempty"`
	// Empty is set if the answer is unknown only because the site has no app for trading.
	Empty bool `json:"-"`
	// Until is when the verdict becomes old by time alone; zero for never.
	Until time.Time `json:"-"`
}

func (v *Verdict) at(now time.Time) string {
	if !v.Until.IsZero() && now.After(v.Until) {
		return answerUnknown
	}
	return v.Answer
}
