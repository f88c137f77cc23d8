package cli

import "github.com/spf13/cobra"

// LanguageFlag defines --language for a command that takes a program. The result returns the flag's value, or nil if it
// was not given.
func LanguageFlag(cmd *cobra.Command) (chosen func() *uint64) {
	language := cmd.Flags().Uint64("language", 0, "run FILE in version `N` of the language")
	return func() *uint64 {
		if !cmd.Flags().Changed("language") {
			return nil
		}
		return language
	}
}
