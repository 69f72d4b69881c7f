package team

// The roles of a team's users.
const (
	RoleViewer   = "viewer"
	RoleOperator = "operator"
)

// Group returns the Kubernetes group as which a team's users with a role reach a site through the hub. The team's
// GuardApp binds the group in the team's namespaces only.
func Group(team, role string) string { return "atoll:team:" + team + ":" + role }

// User returns the Kubernetes user that a site's agent impersonates for a team's apps.
func User(team string) string { return "atoll:team:" + team }

// AppGroup returns the group that the agent adds for one app. The group has no rights; it tells the admission policy
// which objects were the app's while the app belonged to the platform.
func AppGroup(app string) string { return "atoll:app:" + app }
