"""The monitor: app, screens, widgets and messages. The only package that imports textual."""

from net.former_names import install

install(
    {
        "tui.again_screen": "tui.dialogs.confirm",
        "tui.alerts": "core.client.alerts",
        "tui.asking": "tui.actions.polling",
        "tui.command_parser": "core.commands.usage.parser",
        "tui.command_reference": "tui.cli.reference",
        "tui.commands": "tui.cli.commands",
        "tui.completion": "core.commands.usage.completion",
        "tui.details": "tui.pages.details",
        "tui.details_denied": "tui.pages.denied",
        "tui.details_node": "tui.pages.node",
        "tui.details_order": "tui.pages.order",
        "tui.details_span": "tui.pages.span",
        "tui.experiment_actions": "tui.actions.experiment",
        "tui.experiment_dialog": "tui.dialogs.experiment",
        "tui.fault_actions": "tui.actions.faults",
        "tui.fault_dialog": "tui.dialogs.fault",
        "tui.help": "tui.dialogs.help",
        "tui.monitor_command": "tui.cli.monitor",
        "tui.monitor_screen": "tui.screens",
        "tui.profile_actions": "tui.actions.profile",
        "tui.profiles": "tui.actions.profile",
        "tui.quit_dialog": "tui.dialogs.quit",
        "tui.recent_cycles": "tui.view",
        "tui.serve": "tui.cli.serve",
        "tui.settings_flags": "core.commands.settings_flags",
        "tui.settings_screen": "tui.dialogs.settings",
        "tui.table_actions": "tui.actions.tables",
        "tui.toggle_actions": "tui.actions.toggles",
        "tui.tour": "tui.dialogs.tour",
        "tui.trading_actions": "tui.actions.trading",
    },
    {},
)
