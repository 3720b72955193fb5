import sys

from core.session.process.consoles import show_every_character
from tests.bench.commands import main

show_every_character()
sys.exit(main(sys.argv[1:]))
