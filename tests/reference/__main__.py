from tests.reference.api import api_page
from tests.reference.pages import bench_page, monitor_page, reference
from tests.support.paths import REPOSITORY

PAGES = {
    "docs/reference/commands.md": reference,
    "docs/reference/monitor.md": monitor_page,
    "docs/reference/api.md": api_page,
    "docs/internals/bench-commands.md": bench_page,
}

for name, page in PAGES.items():
    (REPOSITORY / name).write_text(page(), encoding="utf-8")
