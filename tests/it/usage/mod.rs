//! What all commands share: options, values, errors and reminders.

mod command_line;
mod legacy_python_call;
mod option_effects;
mod reminders;
mod values;
mod where_expressions;
