//! The rules of the cluster version, and the versions that this software supports.

use crate::{Bounds, MachineError, VERSION};

/// The bounds that hold at the cluster version of a machine, and the newest version that it can apply.
pub(crate) struct VersionRules {
    /// The bounds of the present cluster version.
    bounds: Bounds,
    /// The bounds of the first one, from which those of all others follow.
    first_bounds: Bounds,
    /// The newest cluster version that this software supports.
    supported: u32,
}

impl VersionRules {
    /// Returns the rules of a cluster version.
    pub fn new(first_bounds: Bounds, version: u32) -> Self {
        VersionRules {
            bounds: first_bounds.at(version),
            first_bounds,
            supported: VERSION,
        }
    }

    /// Returns the bounds of the present cluster version.
    pub fn bounds(&self) -> &Bounds {
        &self.bounds
    }

    /// Switches to the bounds of another cluster version.
    pub fn switch_to(&mut self, version: u32) {
        self.bounds = self.first_bounds.at(version);
    }

    /// Returns true if the present bounds are those of a cluster version.
    pub fn are_of(&self, version: u32) -> bool {
        self.bounds == self.first_bounds.at(version)
    }

    /// Sets the newest supported cluster version.
    pub fn set_supported(&mut self, version: u32) {
        self.supported = version;
    }

    /// Returns true if this software supports a cluster version.
    pub fn supports(&self, version: u32) -> bool {
        version <= self.supported
    }

    /// Errors: this software does not support the cluster version.
    pub fn check_version(&self, cluster: u32) -> Result<(), MachineError> {
        let supported = self.supported;
        match cluster <= supported {
            true => Ok(()),
            false => Err(MachineError::VersionTooOld { cluster, supported }),
        }
    }
}
