package config

import "os"

// ServiceEnvironmentFiles returns the files from which the installed service may take variables. file is ServiceFile.
func ServiceEnvironmentFiles(file string) []string {
	text, _ := os.ReadFile(file) // there may be none
	name := InstalledService(file).name
	files := []string{"/etc/default/" + name, "/etc/sysconfig/" + name}
	if env := saved(string(text), "env_file"); env != "" {
		files = append(files, env)
	}
	return files
}
