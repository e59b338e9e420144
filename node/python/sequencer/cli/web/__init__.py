"""The web pages of `sequencer console`. Like the commands beside it, this package only shows what others have found.

`server` checks each request, `site` gives it to the module of its page, and that one fills a template. The page in the
browser is a frame without data: its script fetches the parts, with the token.

Invariants:
1. The console only reads. Where a change would help, it shows the command.
2. Text stays text: templates escape every value, and the browser runs only the script of this package.
3. The server formats all numbers, so no script rounds an integer.
"""

__all__: list[str] = []
