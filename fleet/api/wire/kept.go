package wire

// Kept reports whether the status is about what a site has kept of a removed app: objects that a guard or a mark
// protects, and those that they need. Such an app is no part of any release. A site reports one only to a hub that sets
// Welcome.Kept, because an older hub would wait for the removal to end.
func (a AppStatus) Kept() bool { return a.State == StateHeld && a.Wanted == "" }
