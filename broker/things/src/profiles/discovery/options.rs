//! Options of an entity in a discovery message, by their names or abbreviations.

use serde_json::Value as Json;

/// The options that are read and have an abbreviation, sorted.
#[rustfmt::skip]
const ABBREVIATIONS: &[(&str, &str)] = &[
    ("action_template", "act_tpl"), ("action_topic", "act_t"), ("activity_state_topic", "act_stat_t"),
    ("activity_value_template", "act_val_tpl"), ("availability", "avty"), ("availability_mode", "avty_mode"),
    ("availability_template", "avty_tpl"), ("availability_topic", "avty_t"), ("blue_template", "b_tpl"),
    ("brightness_command_template", "bri_cmd_tpl"), ("brightness_command_topic", "bri_cmd_t"),
    ("brightness_scale", "bri_scl"), ("brightness_state_topic", "bri_stat_t"), ("brightness_template", "bri_tpl"),
    ("brightness_value_template", "bri_val_tpl"), ("color_mode_state_topic", "clrm_stat_t"),
    ("color_mode_value_template", "clrm_val_tpl"), ("color_temp_command_template", "clr_temp_cmd_tpl"),
    ("color_temp_command_topic", "clr_temp_cmd_t"), ("color_temp_kelvin", "clr_temp_k"),
    ("color_temp_state_topic", "clr_temp_stat_t"), ("color_temp_template", "clr_temp_tpl"),
    ("color_temp_value_template", "clr_temp_val_tpl"), ("command_off_template", "cmd_off_tpl"),
    ("command_on_template", "cmd_on_tpl"), ("command_template", "cmd_tpl"), ("command_topic", "cmd_t"),
    ("components", "cmps"), ("current_humidity_template", "curr_hum_tpl"), ("current_humidity_topic", "curr_hum_t"),
    ("current_temperature_template", "curr_temp_tpl"), ("current_temperature_topic", "curr_temp_t"),
    ("device_class", "dev_cla"), ("direction_command_template", "dir_cmd_tpl"),
    ("direction_command_topic", "dir_cmd_t"), ("direction_state_topic", "dir_stat_t"),
    ("direction_value_template", "dir_val_tpl"), ("effect_command_template", "fx_cmd_tpl"),
    ("effect_command_topic", "fx_cmd_t"), ("effect_list", "fx_list"), ("effect_state_topic", "fx_stat_t"),
    ("effect_template", "fx_tpl"), ("effect_value_template", "fx_val_tpl"), ("expire_after", "exp_aft"),
    ("fan_mode_command_template", "fan_mode_cmd_tpl"), ("fan_mode_command_topic", "fan_mode_cmd_t"),
    ("fan_mode_state_template", "fan_mode_stat_tpl"), ("fan_mode_state_topic", "fan_mode_stat_t"),
    ("green_template", "g_tpl"), ("hs_state_topic", "hs_stat_t"), ("hs_value_template", "hs_val_tpl"),
    ("latest_version_template", "l_ver_tpl"), ("latest_version_topic", "l_ver_t"), ("max_humidity", "max_hum"),
    ("max_kelvin", "max_k"), ("max_mireds", "max_mirs"), ("min_humidity", "min_hum"), ("min_kelvin", "min_k"),
    ("min_mireds", "min_mirs"), ("mode_command_template", "mode_cmd_tpl"), ("mode_command_topic", "mode_cmd_t"),
    ("mode_state_template", "mode_stat_tpl"), ("mode_state_topic", "mode_stat_t"), ("off_delay", "off_dly"),
    ("options", "ops"), ("oscillation_command_template", "osc_cmd_tpl"), ("oscillation_command_topic", "osc_cmd_t"),
    ("oscillation_state_topic", "osc_stat_t"), ("oscillation_value_template", "osc_val_tpl"), ("pattern", "ptrn"),
    ("payload_available", "pl_avail"), ("payload_close", "pl_cls"), ("payload_lock", "pl_lock"),
    ("payload_not_available", "pl_not_avail"), ("payload_off", "pl_off"), ("payload_on", "pl_on"),
    ("payload_open", "pl_open"), ("payload_oscillation_off", "pl_osc_off"), ("payload_oscillation_on", "pl_osc_on"),
    ("payload_press", "pl_prs"), ("payload_reset", "pl_rst"), ("payload_reset_percentage", "pl_rst_pct"),
    ("payload_reset_preset_mode", "pl_rst_pr_mode"), ("payload_stop", "pl_stop"), ("payload_unlock", "pl_unlk"),
    ("percentage_command_template", "pct_cmd_tpl"), ("percentage_command_topic", "pct_cmd_t"),
    ("percentage_state_topic", "pct_stat_t"), ("percentage_value_template", "pct_val_tpl"), ("platform", "p"),
    ("position_closed", "pos_clsd"), ("position_open", "pos_open"), ("position_template", "pos_tpl"),
    ("position_topic", "pos_t"), ("power_command_template", "pow_cmd_tpl"), ("power_command_topic", "pow_cmd_t"),
    ("preset_mode_command_template", "pr_mode_cmd_tpl"), ("preset_mode_command_topic", "pr_mode_cmd_t"),
    ("preset_mode_state_topic", "pr_mode_stat_t"), ("preset_mode_value_template", "pr_mode_val_tpl"),
    ("preset_modes", "pr_modes"), ("red_template", "r_tpl"), ("reports_position", "pos"),
    ("rgb_state_topic", "rgb_stat_t"), ("rgb_value_template", "rgb_val_tpl"), ("rgbw_state_topic", "rgbw_stat_t"),
    ("rgbw_value_template", "rgbw_val_tpl"), ("rgbww_state_topic", "rgbww_stat_t"),
    ("rgbww_value_template", "rgbww_val_tpl"), ("set_position_template", "set_pos_tpl"),
    ("set_position_topic", "set_pos_t"), ("speed_range_max", "spd_rng_max"), ("speed_range_min", "spd_rng_min"),
    ("state_class", "stat_cla"), ("state_closing", "stat_closing"), ("state_jammed", "stat_jam"),
    ("state_locked", "stat_locked"), ("state_locking", "stat_locking"), ("state_off", "stat_off"),
    ("state_on", "stat_on"), ("state_open", "stat_open"), ("state_opening", "stat_opening"),
    ("state_template", "stat_tpl"), ("state_topic", "stat_t"), ("state_unlocked", "stat_unlocked"),
    ("state_unlocking", "stat_unlocking"), ("state_value_template", "stat_val_tpl"),
    ("suggested_display_precision", "sug_dsp_prc"), ("supported_color_modes", "sup_clrm"),
    ("swing_horizontal_mode_command_template", "swing_h_mode_cmd_tpl"),
    ("swing_horizontal_mode_command_topic", "swing_h_mode_cmd_t"),
    ("swing_horizontal_mode_state_template", "swing_h_mode_stat_tpl"),
    ("swing_horizontal_mode_state_topic", "swing_h_mode_stat_t"), ("swing_horizontal_modes", "swing_h_modes"),
    ("swing_mode_command_template", "swing_mode_cmd_tpl"), ("swing_mode_command_topic", "swing_mode_cmd_t"),
    ("swing_mode_state_template", "swing_mode_stat_tpl"), ("swing_mode_state_topic", "swing_mode_stat_t"),
    ("target_humidity_command_template", "hum_cmd_tpl"), ("target_humidity_command_topic", "hum_cmd_t"),
    ("target_humidity_state_template", "hum_state_tpl"), ("target_humidity_state_topic", "hum_stat_t"),
    ("temperature_command_template", "temp_cmd_tpl"), ("temperature_command_topic", "temp_cmd_t"),
    ("temperature_high_command_template", "temp_hi_cmd_tpl"), ("temperature_high_command_topic", "temp_hi_cmd_t"),
    ("temperature_high_state_template", "temp_hi_stat_tpl"), ("temperature_high_state_topic", "temp_hi_stat_t"),
    ("temperature_low_command_template", "temp_lo_cmd_tpl"), ("temperature_low_command_topic", "temp_lo_cmd_t"),
    ("temperature_low_state_template", "temp_lo_stat_tpl"), ("temperature_low_state_topic", "temp_lo_stat_t"),
    ("temperature_state_template", "temp_stat_tpl"), ("temperature_state_topic", "temp_stat_t"),
    ("temperature_unit", "temp_unit"), ("tilt_command_template", "tilt_cmd_tpl"), ("tilt_command_topic", "tilt_cmd_t"),
    ("tilt_status_template", "tilt_status_tpl"), ("tilt_status_topic", "tilt_status_t"), ("topic", "t"),
    ("unit_of_measurement", "unit_of_meas"), ("value_template", "val_tpl"), ("xy_state_topic", "xy_stat_t"),
    ("xy_value_template", "xy_val_tpl"),
];

/// An entity's own options, and those that it shares with the rest of its device.
#[derive(Clone, Copy)]
pub(super) struct Options<'a>(pub(super) [&'a Json; 2]);

impl<'a> Options<'a> {
    pub(super) fn get(self, name: &str) -> Option<&'a Json> {
        self.find(name).filter(|json| !json.is_null())
    }

    /// Whether it is switched off.
    pub(super) fn is_null(self, name: &str) -> bool {
        self.find(name).is_some_and(Json::is_null)
    }

    pub(super) fn text(self, name: &str) -> Option<String> {
        self.get(name).map(text)
    }

    pub(super) fn word(self, name: &str, usual: &str) -> String {
        self.text(name).unwrap_or_else(|| usual.to_owned())
    }

    /// It may be in quotes.
    pub(super) fn number(self, name: &str) -> Option<f64> {
        self.text(name)?
            .trim()
            .parse()
            .ok()
            .filter(|number: &f64| number.is_finite())
    }

    pub(super) fn numbers(self, names: [&str; 2]) -> [Option<f64>; 2] {
        names.map(|name| self.number(name))
    }

    /// One value is a list of one.
    pub(super) fn list(self, name: &str) -> &'a [Json] {
        match self.get(name) {
            Some(Json::Array(items)) => items,
            Some(one) => std::slice::from_ref(one),
            None => &[],
        }
    }

    pub(super) fn texts(self, name: &str) -> Vec<String> {
        self.list(name).iter().map(text).collect()
    }

    /// A `~` at either end of a topic stands for the option of that name.
    pub(super) fn expanded(self, topic: String) -> String {
        match (self.text("~"), topic.strip_prefix('~'), topic.strip_suffix('~')) {
            (Some(base), Some(rest), _) => base + rest,
            (Some(base), _, Some(rest)) => rest.to_owned() + &base,
            _ => topic,
        }
    }

    fn find(self, name: &str) -> Option<&'a Json> {
        let short = ABBREVIATIONS.binary_search_by_key(&name, |(long, _)| long).ok();
        let within = |options: &'a Json| options.get(name).or_else(|| options.get(ABBREVIATIONS[short?].1));
        self.0.into_iter().find_map(within).filter(|_| !name.is_empty())
    }
}

/// Zigbee2MQTT has booleans and numbers as payloads, too.
fn text(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    #[test]
    fn abbreviations_are_sorted() {
        assert!(super::ABBREVIATIONS.is_sorted());
    }
}
