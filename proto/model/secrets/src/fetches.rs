//! The role whose secrets a request to fetch ahead refers to. The request has no field for it, so it is a variable
//! of its command.

use meros_proto::v1;

const ROLE_VARIABLE: &str = "MEROS_FETCH_ROLE";

/// Names the role in which the task will be launched.
pub fn set_role(command: &mut v1::CommandInfo, role: &str) {
    command.environment.get_or_insert_default().variables.push(v1::environment::Variable {
        name: Some(ROLE_VARIABLE.to_owned()),
        value: Some(role.to_owned()),
        ..v1::environment::Variable::default()
    });
}

/// The role of [`set_role`].
pub fn role_of(command: &v1::CommandInfo) -> Option<&str> {
    let mut variables = command.environment.iter().flat_map(|it| &it.variables);
    Some(variables.find(|variable| variable.name() == ROLE_VARIABLE)?.value())
}
